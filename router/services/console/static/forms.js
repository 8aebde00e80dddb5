// Forms that a button opens in a dialog.
import { html, useState } from "./lib.js";
import { Dialog, TextField } from "./ui.js";

/** Return `{values, set, bind}` for an object that the caller keeps. `bind(name)` has the properties of a field. */
export function formOf(values, onChange) {
  const set = (changes) => onChange({ ...values, ...changes });
  return { values, set, bind: (name) => ({ value: values[name], onChange: (value) => set({ [name]: value }) }) };
}

/** Like `formOf`, and keeps the object too. */
export const useForm = (initial) => formOf(...useState(initial));

/** Return a form for each object in the list `name` of `form`. Each also has `remove`. */
export function rowsOf(form, name) {
  const rows = form.values[name];
  return rows.map((row, place) => ({
    ...formOf(row, (changed) => form.set({ [name]: rows.with(place, changed) })),
    remove: () => form.set({ [name]: rows.toSpliced(place, 1) }),
  }));
}

/** A button that shows `children(close)`, a dialog. `name` replaces the label for screen readers. */
export function Opener({ label, name, look = "", disabled, children }) {
  const [isOpen, setOpen] = useState(false);
  return html`<button type="button" class=${look} aria-label=${name} disabled=${disabled}
    onClick=${() => setOpen(true)}>${label}</button>
    ${isOpen && children(() => setOpen(false))}`;
}

function FormDialog({ initial = {}, fields, onSubmit, confirmWith, ...dialog }) {
  const form = useForm(initial);
  const [typed, setTyped] = useState("");
  return html`<${Dialog} ...${dialog} canSubmit=${!confirmWith || typed === confirmWith}
    isEdited=${confirmWith ? false : undefined} onSubmit=${(attempt) => onSubmit(form.values, attempt)}>
    ${confirmWith && html`<${TextField} label=${`Type ${confirmWith} to confirm`} value=${typed} onChange=${setTyped} />`}
    ${fields(form)}
  <//>`;
}

/**
 * A button and its form. `children(form)` draws the fields of a form that starts as `initial`; `onSubmit(values)` acts.
 * Its second argument is the Dialog's. With `confirmWith`, the user must type that text first.
 * Other properties go to the Dialog.
 */
export function FormButton({ label, name, look, disabled, title = name ?? label, children, ...rest }) {
  return html`<${Opener} ...${{ label, name, look, disabled }}>
    ${(close) => html`<${FormDialog} title=${title} fields=${children} onClose=${close} ...${rest} />`}
  <//>`;
}
