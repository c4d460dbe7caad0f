import { useState } from "preact/hooks";
import { type User, signOut } from "../core/session";
import { changeTenant, chosenTenant } from "../core/tenant";

/** The header's controls for a user who is signed in. */
export function Account({ name, tenants }: User) {
  const [error, setError] = useState<Error>();
  const tenant = tenants.find((own) => own === chosenTenant.value) ?? "";
  return (
    <>
      <div class="tools account">
        <span class="muted clip" title={name}>
          {name}
        </span>
        <button onClick={() => signOut().catch(setError)}>Sign out</button>
      </div>
      <div class="account-problem">
        {error && (
          <p class="message bad" role="alert">
            Signing out has failed, so try again. {error.message}
          </p>
        )}
      </div>
      {tenants.length > 0 && (
        <label class="tools tenant">
          <span class="muted">Tenant</span>
          <select value={tenant} onChange={(event) => changeTenant(event.currentTarget.value)}>
            {!tenant && <option value="">Choose…</option>}
            {tenants.map((own) => (
              <option value={own}>{own}</option>
            ))}
          </select>
        </label>
      )}
    </>
  );
}
