import { computed, effect } from "@preact/signals";
import { user } from "./session";
import { href, hrefWith, parameters, update, view } from "./url";

/** The tenant that has the cluster's own metrics. */
const SYSTEM = "system";

export const chosenTenant = computed(() => parameters.value.tenant || undefined);

/** The tenant that the present view reads. */
export const viewTenant = computed(() =>
  user.value?.is_operator && ["cluster", "audit"].includes(view.value) ? SYSTEM : chosenTenant.value,
);

/** The reason why the user cannot see the present view. A link never shows another tenant than the one it names. */
export const tenantProblem = computed(() => {
  if (!user.value || user.value.needs_refresh) return undefined;
  const { tenants } = user.value;
  if (!tenants.length) return "Your groups may not read any tenant that exists. Ask an operator for access.";
  if (!viewTenant.value || tenants.includes(viewTenant.value)) return undefined;
  return `You have no access to the tenant ${viewTenant.value}. Choose another tenant, or ask an operator.`;
});

/** Puts one of the user's tenants into a URL that has none, so that copied links name it. */
export function keepTenantInUrl() {
  effect(() => {
    const tenants = user.value?.tenants ?? [];
    if (chosenTenant.value || !tenants.length) return;
    update({ tenant: tenants.find((name) => name !== SYSTEM) ?? SYSTEM }, { replace: true });
  });
}

/** Loads the web UI again, so that no data of the previous tenant stays on the screen. */
export function changeTenant(tenant: string) {
  const belongsToOneTenant = ["service", "incident"].includes(view.value);
  location.assign(belongsToOneTenant ? href("", { tenant }) : hrefWith({ tenant, page: undefined }));
}
