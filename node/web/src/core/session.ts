// Single sign-on. The session is in a cookie that all tabs share, and that scripts cannot read.
import { batch, computed, signal } from "@preact/signals";
import { ApiError, describeStatus, send } from "./http";
import { hasKey, keyRefusal, storeKey } from "./key";
import { toSearch, view } from "./url";

export interface User {
  name: string;
  needs_refresh: boolean;
  is_operator: boolean;
  tenants: string[];
}

/** Where a sign-in begins. It is `null` without single sign-on, and `undefined` until that is known. */
export const loginUrl = signal<string | null>();
/** The user who is signed in. A tab with an API key has none. */
export const user = signal<User>();
/** The reason why the session has ended. */
export const sessionRefusal = signal<string>();
export const isSignInUnavailable = signal(false);

export const needsCredentials = computed(() => Boolean(keyRefusal.value || (loginUrl.value && !user.value && !hasKey)));
export const hasCredentials = computed(() => hasKey || user.value !== undefined);
/** Whether requests for operators may succeed. For an API key, only the response to one tells. */
export const mayBeOperator = computed(() => user.value?.is_operator ?? !needsCredentials.value);

let runningCheck: Promise<void> | undefined;

/** Loads the user's present rights, and refreshes the session if that is due. Concurrent callers share one check. */
export function checkSession(): Promise<void> {
  runningCheck ??= exclusively(check).finally(() => (runningCheck = undefined));
  return runningCheck;
}

export function signIn() {
  storeKey();
  location.assign(`${loginUrl.value}?${toSearch({ return_to: view.value + location.search })}`);
}

export async function signOut() {
  const reply = await exclusively(() => send("auth/logout", { method: "POST" }));
  // After 401, another tab has already signed out.
  if (!reply.ok && reply.status !== 401) throw await errorOf(reply);
  location.replace("./");
}

async function check() {
  let session = await loadSession();
  let error: ApiError | undefined;
  if (session.user?.needs_refresh) {
    // The browser has to store the new cookie even if the tab is closed meanwhile.
    const reply = await send("auth/refresh", { method: "POST", keepalive: true });
    if (reply.ok) session = await loadSession();
    else error = await errorOf(reply);
  }
  const isRefused = error?.status === 401;
  batch(() => {
    loginUrl.value = session.loginUrl;
    isSignInUnavailable.value = error?.status === 503;
    if (isRefused || (user.value && !session.user)) {
      sessionRefusal.value = error?.message ?? "Your session has ended. Sign in again.";
      user.value = undefined;
    } else if (!error || !user.value) {
      user.value = session.user;
    }
  });
  if (error && !isRefused) throw error;
}

async function loadSession(): Promise<{ loginUrl: string | null; user?: User }> {
  const reply = await send("auth/session");
  if (reply.status >= 500) throw await errorOf(reply);
  // A proxy in front of a cluster without single sign-on may not pass on this path.
  const body = reply.ok ? await reply.json() : {};
  return { loginUrl: body.login_url ?? null, user: hasKey ? undefined : (body.user ?? undefined) };
}

/** Runs a task in one tab at a time, since providers end a session whose refresh token is used twice. */
async function exclusively<T>(task: () => Promise<T>): Promise<T> {
  // Locks need HTTPS or loopback, as single sign-on does.
  return navigator.locks ? navigator.locks.request("tributary-session", task) : task();
}

async function errorOf(reply: Response): Promise<ApiError> {
  const isText = reply.headers.get("Content-Type")?.startsWith("text/plain");
  return new ApiError(isText ? (await reply.text()).trim() : describeStatus(reply), reply.status);
}
