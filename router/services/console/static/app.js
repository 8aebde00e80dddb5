// The shell: navigation, the session, the theme, and the page that the address names.
import { hello, server, signOut } from "./api.js";
import { html, render, useErrorBoundary, useLayoutEffect, useRef, useState } from "./lib.js";
import { PAGES } from "./pages.js";
import { dropRepeats } from "./repeats.js";
import { currentRoute, href, watchRoute } from "./route.js";
import { currentSession, setSession, watchSession } from "./session.js";
import { SignIn } from "./signin.js";
import { Badge, ErrorBox, Loaded, PageHead, useLoad } from "./ui.js";

const THEME = "quorate.theme";
const THEMES = { auto: "Auto", light: "Light", dark: "Dark" };

const pageOf = ({ parts }) => PAGES.find(({ name }) => name === (parts[0] ?? PAGES[0].name));

function setTheme(theme) {
  document.documentElement.dataset.theme = theme;
  dispatchEvent(new Event("themechange"));
}

function withStorage(use) {
  try {
    return use(localStorage);
  } catch {
    return null; // a browser without storage forgets the theme
  }
}

function ThemeChoice() {
  const onChange = ({ target }) => {
    setTheme(target.value);
    withStorage((storage) => storage.setItem(THEME, target.value));
  };
  return html`<select aria-label="Theme" value=${document.documentElement.dataset.theme} onChange=${onChange}>
    ${Object.entries(THEMES).map(([value, text]) => html`<option value=${value}>${text}</option>`)}
  </select>`;
}

function Page({ page, route }) {
  const module = useLoad(page.load);
  const [error, retry] = useErrorBoundary((caught) => console.error(caught));
  if (error) return html`<${PageHead} title=${page.title} /><${ErrorBox} error=${error} onRetry=${retry} />`;
  return html`<${Loaded} of=${module}>
    ${({ default: Content }) => html`<${Content} path=${route.parts.slice(1)} query=${route.query} />`}
  <//>`;
}

function Who({ session }) {
  if (!session.isAnonymous) {
    return html`<span class="who" title=${session.arn}>${session.arn.split(":").slice(5).join(":")}</span>
      <button type="button" onClick=${signOut}>Sign out</button>`;
  }
  return server.mode === "open"
    ? html`<span title="This cluster checks no keys: whoever reaches it may do everything."><${Badge}>Open access<//></span>`
    : html`<button type="button" onClick=${() => setSession(null)}>Sign in</button>`;
}

function Shell({ session }) {
  const [route, setRoute] = useState(currentRoute);
  const main = useRef(null);
  useLayoutEffect(() => {
    let before = route.parts.join("/");
    return watchRoute((next) => {
      setRoute(next);
      if (next.parts.join("/") === before) return;
      before = next.parts.join("/");
      main.current.focus({ preventScroll: true });
      scrollTo(0, 0);
    });
  }, []);
  const page = pageOf(route);
  return html`<header class="top">
      <button type="button" class="skip" onClick=${() => main.current.focus()}>Skip to content</button>
      <a class="brand" href="#/"><img src="icon.svg" alt="" width="24" height="24" />Quorate</a>
      <nav aria-label="Pages">
        ${PAGES.map((each) => html`<a href=${href([each.name])} aria-current=${each === page ? "page" : undefined}>${each.title}</a>`)}
      </nav>
      <div class="row"><span class="muted region">${server.region}</span><${ThemeChoice} /><${Who} session=${session} /></div>
    </header>
    <main ref=${main} class="stack" tabindex="-1">
      ${page
        ? html`<${Page} key=${page.name} page=${page} route=${route} />`
        : html`<${PageHead} title="No such page" about="Choose one above." />`}
    </main>`;
}

function App() {
  const greeting = useLoad(() => hello().then(() => true));
  const [change, setChange] = useState({ reason: "" });
  useLayoutEffect(() => watchSession((reason) => setChange({ reason })), []);
  if (greeting.isLoading) return null;
  if (!greeting.data) {
    return html`<main class="door"><div class="card stack">
      <h1>Quorate is not ready</h1><${ErrorBox} error=${greeting.error} onRetry=${greeting.reload} />
    </div></main>`;
  }
  if (server.mode === "open" && !currentSession()) setSession({ isAnonymous: true });
  const session = currentSession();
  const mayEnter = session && !(session.isAnonymous && server.mode === "enforce");
  return mayEnter ? html`<${Shell} session=${session} />` : html`<${SignIn} reason=${change.reason} />`;
}

setTheme(withStorage((storage) => storage.getItem(THEME)) ?? "auto");
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => dispatchEvent(new Event("themechange")));
dropRepeats();
pageOf(currentRoute())?.load(); // while the router is greeted
render(html`<${App} />`, document.getElementById("app"));
