import { sessionRefusal, signIn } from "../core/session";
import { Card } from "../ui/Card";

export function SignInPrompt() {
  return (
    <Card title="Single sign-on" note="Use your company account. You then return to this page.">
      <button class="primary" onClick={signIn}>
        Sign in
      </button>
      {sessionRefusal.value && (
        <p class="message bad" role="alert">
          {sessionRefusal.value}
        </p>
      )}
    </Card>
  );
}
