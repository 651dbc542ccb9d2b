"use strict";

class Timer {
  close() {
    return 0;
  }
}

class Log {
  terms = [];

  close() { // gap: function close
    this.terms = [];
  }

  large({ // gap: function large
    first,
  }) {
    // A comment is no code.
    this.terms.forEach((term) => {
      first += term;
    });
    return first;
  }
}

function step(term) {
  new Timer().close();
  if (term < 0) {
    throw new RangeError("negative"); // gap: assertion step
  }
  if (term > 5) {
    term -= 1; // gap: branch step
    term *= 2;
  }
  if (term > 9) return 9; // gap: condition step
  return term;
}

step(1);
