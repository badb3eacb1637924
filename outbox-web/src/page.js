// Refreshes the main element of a live page every few seconds, while the page is visible and the user is not interacting with it.
"use strict";

/** The first and the longest refresh interval in milliseconds. Most changes finish quickly, so early refreshes come faster. */
const FIRST = 1000;
const LAST = 5000;

/** Whether the user is typing, has selected text or messages, or is pressing a control. */
function isInUse(main) {
  const selection = getSelection();
  const fields = [...main.querySelectorAll("input:not([type=hidden], [type=checkbox]), textarea")];
  return (
    main.matches(":active") ||
    main.querySelector("input:checked") !== null ||
    (!selection.isCollapsed && main.contains(selection.anchorNode)) ||
    fields.some((field) => field === document.activeElement || field.value !== field.defaultValue)
  );
}

/** Identifies a control by what it does, so that it can be focused again after a refresh. */
function purpose(control) {
  const fields = control.form ? [...new FormData(control.form).entries()] : [];
  return JSON.stringify([control.textContent, control.value, control.getAttribute("href"), fields]);
}

async function renewed(main) {
  // A page that resulted from a form is refreshed by submitting that form again.
  const form = main.querySelector("form[data-again]");
  const response = form
    ? await fetch(form.action, { method: "POST", body: new URLSearchParams(new FormData(form)) })
    : await fetch(location.href);
  if (!response.ok || response.redirected) throw new Error(response.statusText);
  return new DOMParser().parseFromString(await response.text(), "text/html");
}

async function renew() {
  const main = document.querySelector("main[data-live]");
  if (!main || document.hidden || isInUse(main)) return;
  const note = document.getElementById("stale");
  let page;
  try {
    page = await renewed(main);
    note.hidden = true;
  } catch {
    note.hidden = false;
    return;
  }
  const next = page.querySelector("main");
  if (isInUse(main)) return;
  const focused = main.contains(document.activeElement) && purpose(document.activeElement);
  main.replaceWith(document.adoptNode(next));
  document.title = page.title;
  showSelection();
  if (focused) {
    const controls = [...next.querySelectorAll("a, button, [type=checkbox]")];
    controls.find((control) => purpose(control) === focused)?.focus({ preventScroll: true });
  }
}

async function watch(after) {
  await renew();
  const next = Math.min(after * 1.5, LAST);
  setTimeout(watch, next, next);
}

/** Updates the number of selected messages, the buttons, and the checkbox that selects all. `changed` is the clicked control. */
function showSelection(changed) {
  const all = document.querySelector("[data-all]");
  if (!all) return;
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

addEventListener("change", (event) => showSelection(event.target));
// The browser restores the checkboxes when the user goes back to the page.
addEventListener("pageshow", () => setTimeout(showSelection));
setTimeout(watch, FIRST, FIRST);
