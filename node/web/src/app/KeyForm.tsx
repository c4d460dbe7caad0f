import { changeKey, hasKey, keyRefusal } from "../core/key";
import { chosenTenant } from "../core/tenant";
import { Card } from "../ui/Card";

export function KeyForm() {
  function submit(event: SubmitEvent) {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    changeKey(String(form.get("key")).trim(), String(form.get("tenant")).trim());
  }
  return (
    <Card
      title="API key"
      note="Enter a tenant's API key with the read scope, or an operator key. It is kept only in this browser tab."
    >
      <form class="tools" onSubmit={submit}>
        <input type="password" name="key" aria-label="API key" placeholder="API key" autocomplete="off" required />
        <input
          name="tenant"
          aria-label="Tenant"
          placeholder="Tenant, if the key has several"
          size={28}
          defaultValue={chosenTenant.value}
        />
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
