import "./style.css";
import { render } from "preact";
import { App } from "./app/App";
import "./app/app.css";
import { keepRefreshing } from "./core/status";
import { keepTenantInUrl } from "./core/tenant";
import { followLinks } from "./core/url";

followLinks();
keepTenantInUrl();
keepRefreshing();
document.addEventListener("visibilitychange", keepRefreshing);
render(<App />, document.getElementById("app")!);
