// Refreshes pages and adds keys. Every page works without it.

const INTERVAL = 5000;
const TIMEOUT = 15000;
const byId = (id) => document.getElementById(id);
const content = byId("content");
const boxes = () => [...content.querySelectorAll("input[name=number]")];

// A checkbox is never reused for another message.
const keyOf = (node) =>
  [node.nodeName, ...["data-key", "class", "name", "value"].map((name) => node.getAttribute?.(name))].join();

// Changes only what differs and moves no node, so focus, scrolling, typed text and open details stay.
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeType !== Node.ELEMENT_NODE) {
    old.nodeValue = fresh.nodeValue;
    return;
  }
  if (old.matches("input, select, textarea")) return;
  for (const name of old.getAttributeNames()) {
    if (name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  const rest = [...old.childNodes];
  for (const child of [...fresh.childNodes]) {
    const key = keyOf(child);
    const at = rest.findIndex((node) => keyOf(node) === key);
    if (at < 0) {
      old.insertBefore(child, rest[0] ?? null);
    } else {
      for (const node of rest.splice(0, at)) node.remove();
      patch(rest.shift(), child);
    }
  }
  for (const node of rest) node.remove();
}

// Says why the page must stay as it is, if it must.
function reasonToWait() {
  if (paused) return "Paused";
  const selection = getSelection();
  if (!selection.isCollapsed && selection.containsNode(content, true)) return "Paused while text is selected";
  if (boxes().some((box) => box.checked)) return "Paused while messages are selected";
  return "";
}

// Rows may change places. The focus stays with its object, and the page waits if that has gone.
function show(page) {
  const fresh = page.getElementById("content");
  const focused = document.activeElement;
  const identity = (node) => keyOf(node) + node.getAttribute("href");
  const wanted = content.contains(focused) && identity(focused);
  const twin = (root) => [...root.querySelectorAll(focused.localName)].find((node) => identity(node) === wanted);
  if (wanted && !twin(fresh)) return "Paused until you move the focus";
  patch(content, fresh);
  if (wanted && identity(document.activeElement) !== wanted) twin(content)?.focus({ preventScroll: true });
  patch(byId("updated"), page.getElementById("updated"));
  return "";
}

async function load() {
  const response = await fetch(content.dataset.live, { signal: AbortSignal.timeout(TIMEOUT) });
  if (response.redirected || response.status === 401) return "Stale: reload to sign in again";
  if (response.status === 404) return "Stale: this no longer exists";
  if (!response.ok) return `Stale: the broker answered ${response.status}`;
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  return reasonToWait() || show(page);
}

// A screen reader announces every change of the status, so it is written only when it differs.
function say(status) {
  if (byId("stale").textContent !== status) byId("stale").textContent = status;
  byId("stale").classList.toggle("critical", status.startsWith("Stale"));
}

let paused = false;
let loading = false;

async function refresh() {
  if (loading || document.hidden) return;
  loading = true;
  say(reasonToWait() || (await load().catch(() => "Stale: the broker does not answer")));
  loading = false;
}

function onKey(event) {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.target.matches("input:not([type=checkbox]), select, textarea")) return;
  const row = event.target.closest("tbody tr");
  if (event.key === "/") {
    event.preventDefault();
    byId("find").focus();
  } else if (event.key === "j" || event.key === "k") {
    const rows = [...content.querySelectorAll("tbody tr:has(a)")];
    rows[rows.indexOf(row) + (event.key === "j" ? 1 : -1)]?.querySelector("a").focus();
  } else if (event.key === "x") {
    row?.querySelector("input")?.click();
  }
}

function onChange({ target }) {
  const all = byId("all");
  if (!all) return;
  if (target === all) for (const box of boxes()) box.checked = all.checked;
  all.checked = boxes().every((box) => box.checked);
  all.indeterminate = !all.checked && boxes().some((box) => box.checked);
}

if (content) {
  document.body.classList.add("script");
  document.addEventListener("keydown", onKey);
  content.addEventListener("change", onChange);
  // A notice is for this visit, and not for a reload or a shared link.
  const url = new URL(location);
  if (url.searchParams.has("notice")) {
    url.searchParams.delete("notice");
    history.replaceState(null, "", url);
  }
}

if (content?.dataset.live) {
  const button = byId("pause");
  button.hidden = false;
  button.addEventListener("click", () => {
    paused = !paused;
    button.textContent = paused ? "Resume" : "Pause";
    refresh();
  });
  document.addEventListener("visibilitychange", refresh);
  setInterval(refresh, INTERVAL);
}
