// What the pages of identities and policies share.
import { iam } from "../../api.js";
import { time } from "../../format.js";
import { FormButton } from "../../forms.js";
import { html } from "../../lib.js";
import { href } from "../../route.js";
import { TextArea, addStyles } from "../../ui.js";
import { parseJson, writeJson } from "../items/logic/json.js";
import { attempt, required } from "../items/logic/values.js";

await addStyles(new URL("../items/items.css", import.meta.url));

export const ACTIONS = html`<span class="unseen">Actions</span>`;
export const CREATED = {
  title: "Created",
  sortBy: (each) => each.CreateDate,
  cell: (each) => html`<span class="nowrap">${time(each.CreateDate)}</span>`,
};

/** By the word in addresses: the noun in IAM's operations and members. */
export const NOUNS = { users: "User", groups: "Group", roles: "Role" };

export const identityLink = (noun, name) =>
  html`<a href=${href(["access", `${noun.toLowerCase()}s`, name])}>${name}</a>`;
export const policyLink = (name, arn) => html`<a href=${href(["access", "policies", arn])}>${name}</a>`;
export const isBuiltIn = (arn) => arn.split(":")[4] === "aws";

/** Return all answers of an operation that has pages. */
export async function pagesOf(operation, request, options) {
  const pages = [];
  do pages.push(await iam(operation, { ...request, MaxItems: 1000, Marker: pages.at(-1)?.Marker }, options));
  while (pages.at(-1).IsTruncated === "true");
  return pages;
}

/** Return the list `member` of all pages. */
export const listAll = async (operation, member, request, options) =>
  (await pagesOf(operation, request, options)).flatMap((page) => page[member] || []);

export const documentOf = (Statement) => JSON.stringify({ Version: "2012-10-17", Statement }, null, 2);
export const EXAMPLE = documentOf([
  { Effect: "Allow", Action: ["dynamodb:GetItem", "dynamodb:Query"], Resource: "arn:aws:dynamodb:*:*:table/orders" },
]);

/** Return the text of a document in an answer. One that has lines keeps them, because the simulator counts them. */
export function readable(encoded) {
  const text = decodeURIComponent(encoded);
  return text.trim().includes("\n") ? text : (attempt(() => writeJson(parseJson(text), "")).value ?? text);
}

/** Return a document that is JSON. IAM would refuse another one without saying where it is wrong. */
export function checked(text) {
  required(attempt(() => parseJson(text)));
  return text.trim();
}

export const DocumentField = ({ form, label = "Policy document" }) =>
  html`<${TextArea} label=${label} rows="16" ...${form.bind("document")} />`;

/** A button that asks before it calls `act`. Children say what will follow. */
export function Confirm({ label, look = "small", act, children, ...rest }) {
  return html`<${FormButton} label=${label} look=${look} submitLabel=${label.split(" ")[0]} isDanger onSubmit=${act}
    ...${rest}>${() => html`<p>${children}</p>`}<//>`;
}

/** Return a function that makes a call of IAM and then reloads `state`. */
export const changing = (state) => async (operation, request) => {
  const answer = await iam(operation, request).catch((error) => {
    if (error.isOutcomeUnknown) state.reload(); // the list then tells whether it has taken effect
    throw error;
  });
  state.reload();
  return answer;
};
