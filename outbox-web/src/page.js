// Refreshes the main element of a live page every few seconds, while the page is visible and the user is not interacting with it.
// Also keeps a form from being submitted twice, restores the pages that answer a form, and keeps an edited payload through errors.
"use strict";

/** The first and the longest refresh interval in milliseconds. Most changes finish quickly, so early refreshes come faster. */
const FIRST = 1000;
const LAST = 5000;

/** After how many milliseconds without an answer the page is marked as old, and a refresh is given up. */
const SLOW = 4000;
const TIMEOUT = 60000;

/** How long a submitted form ignores further submissions. The user may have stopped the first one. */
const RESUBMIT = 10000;

/** When the page's data was received. */
let receivedAt = new Date();

/** The forms whose answer is awaited. A refresh would replace them by forms that can be submitted again. */
const submitted = new Set();

/** Whether the user is typing, has selected text or messages, or is pressing a control. */
function isInUse(main) {
  const selection = getSelection();
  const fields = [...main.querySelectorAll("input:not([type=hidden], [type=checkbox]), textarea")];
  return (
    main.matches(":active") ||
    main.querySelector("input:checked, [data-edited]") !== null ||
    (!selection.isCollapsed && main.contains(selection.anchorNode)) ||
    fields.some((field) => field === document.activeElement || field.value !== field.defaultValue)
  );
}

/** Identifies a control by what it does, so that it can be focused again after a refresh. */
function purpose(control) {
  const fields = control.form ? [...new FormData(control.form)].filter(([name]) => name !== "shown") : [];
  return JSON.stringify([control.textContent, control.value, control.getAttribute("href"), fields]);
}

/** Says why the page is not up to date, and how old its data is. */
function markAsOld(why) {
  const note = document.getElementById("stale");
  const text = `${why} The data is from ${receivedAt.toISOString().slice(0, 19).replace("T", " ")} UTC.`;
  // A screen reader announces each change.
  if (note.textContent !== text) note.textContent = text;
  note.hidden = false;
}

/** Sends a GET, or a POST if there are fields. */
function request(url, fields) {
  const form = fields ? { method: "POST", body: new URLSearchParams(fields) } : {};
  return fetch(url, { ...form, signal: AbortSignal.timeout(TIMEOUT) });
}

async function parse(response) {
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!page.querySelector("#stale + main")) throw new Error("the response is not one of our pages");
  return page;
}

function show(page) {
  document.querySelector("main").replaceWith(document.adoptNode(page.querySelector("main")));
  document.title = page.title;
  document.getElementById("stale").hidden = true;
  receivedAt = new Date();
  showSelection();
}

async function renewed(main) {
  // A page that resulted from a form is refreshed by submitting that form again.
  const form = main.querySelector("form[data-again]");
  const response = await (form ? request(form.action, new FormData(form)) : request(location.href));
  if (!response.ok || response.redirected) throw new Error(response.statusText);
  return parse(response);
}

async function renew() {
  const main = document.querySelector("main[data-live]");
  if (!main || submitted.size > 0) return;
  if (document.hidden) return markAsOld("Refresh was paused while the page was hidden.");
  const paused = "Refresh is paused while you type or select.";
  if (isInUse(main)) return markAsOld(paused);
  const slow = setTimeout(markAsOld, SLOW, "The server is not answering.");
  let page;
  try {
    page = await renewed(main);
  } catch {
    return markAsOld("This page could not be refreshed.");
  } finally {
    clearTimeout(slow);
  }
  if (!main.matches("body > [data-live]") || submitted.size > 0) return;
  if (isInUse(main)) return markAsOld(paused);
  const focused = main.contains(document.activeElement) && purpose(document.activeElement);
  show(page);
  if (focused) {
    const controls = [...document.querySelectorAll("main :is(a, button, [type=checkbox])")];
    controls.find((control) => purpose(control) === focused)?.focus({ preventScroll: true });
  }
}

async function watch(after) {
  await renew();
  const next = Math.min(after * 1.5, LAST);
  setTimeout(watch, next, next);
}

/** Updates the controls of each list. `changed` is the clicked control. */
function showSelection(changed) {
  document.querySelectorAll("[data-all]").forEach((all) => showSelectionOf(all, changed));
}

/** Updates the number of selected messages, the buttons, and the checkbox `all`, which selects a whole list. */
function showSelectionOf(all, changed) {
  const boxes = [...all.form.querySelectorAll("[name=id]")];
  if (changed === all) boxes.forEach((box) => (box.checked = all.checked));
  const selected = boxes.filter((box) => box.checked).length;
  all.checked = selected === boxes.length;
  all.indeterminate = selected > 0 && !all.checked;
  all.form.querySelectorAll("button").forEach((button) => (button.disabled = selected === 0));
  const note = all.form.querySelector("output");
  const paused = all.closest("[data-live]") ? ", refresh paused" : "";
  note.value = selected > 0 ? `${selected} selected${paused}.` : note.defaultValue;
}

/** Makes Back and reload work on a page that answers a form. `pages/restore.rs` explains how. */
async function restore() {
  const main = document.querySelector("main");
  const query = location.search;
  if (main.dataset.form !== undefined) return history.replaceState({ form: main.dataset.form }, "", query ? `${query}&again` : "?again");
  if (history.state?.form === undefined) return;
  main.textContent = "Loading…";
  try {
    const response = await requestAgain();
    if (response.redirected) location.replace(response.url);
    else show(await parse(response));
  } catch {
    main.textContent = "This page could not be loaded. Reload it to try again.";
  }
}

/** Updates a page that the browser has kept in memory for Back. Its selection was already acted on, and its data is old. */
async function revisit() {
  const main = document.querySelector("main");
  // An edited payload is worth keeping.
  main.querySelectorAll("form:not(:has(textarea))").forEach((form) => form.reset());
  document.activeElement?.blur();
  showSelection();
  if (isInUse(main)) return;
  try {
    const response = await requestAgain();
    if (response.redirected) throw new Error("the form now leads to another page");
    const page = await parse(response);
    if (main.isConnected && !isInUse(main)) show(page);
  } catch {
    markAsOld("This page could not be refreshed.");
  }
}

/** Repeats the request that led to this page. */
function requestAgain() {
  const form = history.state?.form;
  const token = document.querySelector("[name=token]").value;
  return request(location.href, form === undefined ? undefined : `token=${token}&${form}`);
}

/** Submits an edited payload without leaving the page, because an error page of the browser or of a proxy would replace the edit. */
async function submitEdit(form) {
  const note = form.querySelector("[data-unsent]");
  note.hidden = true;
  let why = "The server did not answer.";
  try {
    const response = await request(form.action, new FormData(form));
    why = `The answer, with status ${response.status}, did not come from this page. You may have to log in again in another tab.`;
    const page = await parse(response);
    if (response.redirected) return location.assign(response.url);
    if (page.querySelector("textarea")) return show(page);
    why = page.querySelector("main p").textContent;
  } catch {
    // `why` says how far the request got.
  } finally {
    submitted.delete(form);
  }
  note.textContent = `${why} Your edit is kept here.`;
  note.hidden = false;
}

addEventListener("submit", (event) => {
  const form = event.target;
  // Enter on a checkbox presses a button that submits nothing.
  if (event.submitter?.formMethod === "dialog") return;
  if (submitted.has(form)) return event.preventDefault();
  submitted.add(form);
  if (form.querySelector("textarea")) {
    event.preventDefault();
    return submitEdit(form);
  }
  setTimeout(() => submitted.delete(form), RESUBMIT);
  addEventListener("pagehide", () => submitted.delete(form), { once: true });
});
// If the server is fast, the second click of a double click lands on the next page, where another button may be in the same place.
addEventListener("click", (event) => {
  if (event.detail > 1 && event.target.closest("button")) event.preventDefault();
});
addEventListener("change", (event) => showSelection(event.target));
addEventListener("pageshow", (event) => (event.persisted ? revisit() : showSelection()));
restore();
setTimeout(watch, FIRST, FIRST);
