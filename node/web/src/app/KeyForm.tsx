import { changeKey, hasKey, keyRefusal } from "../core/api";
import { Card } from "../ui/Card";

export function KeyForm() {
  function submit(event: SubmitEvent) {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    changeKey(String(form.get("key")).trim(), String(form.get("tenant")).trim());
  }
  return (
    <Card title="Key" note="A tenant's key that may read, or an operator key. Only this tab keeps it.">
      <form class="tools" onSubmit={submit}>
        <input type="password" name="key" aria-label="Key" placeholder="Key" autocomplete="off" required />
        <input name="tenant" aria-label="Tenant" placeholder="Tenant, if the key has several" size={28} />
        <button class="primary">Open</button>
      </form>
      {hasKey && (
        <p class="message bad" role="alert">
          {keyRefusal.value}
        </p>
      )}
    </Card>
  );
}
