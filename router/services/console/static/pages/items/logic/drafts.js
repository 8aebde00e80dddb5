// An item while a form edits it: a tree of `{id, name, type, content}` whose content may still be wrong.
//
// The content of a map, list or set is a list of drafts. A binary draft holds base64, or hex if it has `isHex`.

import { InputError, at, contentOf, fromHex, isShownHex, quoted, typeOf, typedBinary } from "./values.js";

let lastId = 0;

export const hasMembers = (type) => ["M", "L", "SS", "NS", "BS"].includes(type);

export function draftOf(value, name = "") {
  const type = typeOf(value);
  let content = contentOf(value);
  if (type === "M") content = Object.entries(content).map(([key, each]) => draftOf(each, key));
  else if (hasMembers(type)) content = content.map((each) => draftOf(type === "L" ? each : { [type[0]]: each }));
  return { id: ++lastId, name, type, content };
}

/** Return a new member for a map, list or set of this type. */
export const blankMember = (type) => ({ ...draftOf({ [type.length === 2 ? type[0] : "S"]: "" }), isNew: true });

const isText = (type) => type === "S" || type === "N";
const isSet = (type) => hasMembers(type) && type.length === 2;

/** Whether a change of type would lose nothing that was typed. */
function isBlank({ type, content }) {
  if (isSet(type)) return content.every(isBlank);
  return type === "BOOL" || type === "NULL" || content.length === 0;
}

/** Return a draft of this type without a value. */
export function emptied(draft, type) {
  let content = type === "BOOL" || type === "NULL" ? true : "";
  if (hasMembers(type)) content = isSet(type) ? [blankMember(type)] : [];
  return { ...draft, type, content, isHex: false, wantedType: undefined };
}

/**
 * Return a draft with another type. Text stays between strings and numbers, and members between sets and lists.
 * If the type cannot hold the value, the draft stays and gets a `wantedType`, until the user has decided.
 */
export function retyped(draft, type) {
  const kept = { ...draft, type, wantedType: undefined };
  if (type === draft.type) return kept;
  if (isBlank(draft)) return emptied(draft, type);
  if ((isText(draft.type) && isText(type)) || (isSet(draft.type) && type === "L")) return kept;
  const fits = (member) => member.type === type[0] || (isSet(draft.type) && isText(member.type) && isText(type[0]));
  if (isSet(type) && (isSet(draft.type) || draft.type === "L") && draft.content.every(fits))
    return { ...kept, content: draft.content.map((member) => retyped(member, type[0])) };
  return { ...draft, wantedType: type };
}

/** Return the attribute value of a draft, not yet checked. Throws InputError for wrong hex, repeated names and open questions. */
export function valueOf({ type, content, isHex, wantedType }) {
  if (wantedType) throw new InputError("keep its type, or discard its value");
  if (type === "B") return { B: isHex && !isShownHex(content) ? fromHex(content) : typedBinary(content) };
  if (!hasMembers(type)) return { [type]: content };
  if (type !== "M") return { [type]: content.map((each) => (type === "L" ? valueOf(each) : contentOf(valueOf(each)))) };
  const members = new Map();
  for (const member of content) {
    if (member.name && members.has(member.name)) throw new InputError(`the name ${quoted(member.name)} occurs twice`);
    members.set(
      member.name,
      at(quoted(member.name), () => valueOf(member)),
    );
  }
  return { M: Object.fromEntries(members) };
}
