// The pause in which nothing is deleted for its age (`runtime/clocks/deletion_pause.py`).
import { duration } from "../../format.js";
import { html } from "../../lib.js";
import { Notice } from "../../ui.js";

/** `of` is an answer of the call Overview. Its `deletion_pause_s` is null if the pause's end is not known. */
export function DeletionPause({ of: { deletion_pause_s: leftS } }) {
  if (leftS !== null && !leftS) return null;
  return html`<${Notice}>
    <strong>Deletions are paused${leftS !== null && ` for ${duration(Math.ceil(leftS))} more`}.</strong> Expired items stay readable meanwhile.
    ${" "}A pause follows a cold start, a restore or a jump of the cluster's time.
  <//>`;
}
