import { logsHref } from "../core/viewers";

/** Shows nothing unless a viewer of logs is configured. */
export function LogsLink({ service, caption = "Logs" }: { service: string; caption?: string }) {
  const href = logsHref(service);
  return href ? (
    <a class="button external" href={href} target="_blank" rel="noreferrer">
      {caption}
    </a>
  ) : null;
}
