// One press is one action. A held key and the second click of a double click reach no page.
//
// Being busy is not enough to stop them: a fast answer comes between two repeats, and the second click may land on a
// button that the first has brought up.

/** Buttons that only show something else, and that users click in quick succession. */
const REPEATABLE = ".pager button, button.sort";

function isHeld({ repeat, key, ctrlKey, metaKey, target }) {
  const typesLines = target.matches("textarea") && !ctrlKey && !metaKey;
  return repeat && (key === "Escape" || (key === "Enter" && !typesLines));
}

const isSecondClick = ({ detail, target }) => detail > 1 && target.closest("button") && !target.closest(REPEATABLE);

export function dropRepeats() {
  const dropping = (isRepeat) => (event) => {
    if (!isRepeat(event)) return;
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener("keydown", dropping(isHeld), { capture: true });
  addEventListener("click", dropping(isSecondClick), { capture: true });
}
