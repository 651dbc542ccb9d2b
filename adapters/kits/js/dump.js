// The state of an object, found by reflection. JavaScript hides #private fields and the variables of closures.
"use strict";

const { Host } = require("./host");

/** The content of these objects cannot be read, so a hash that silently skipped it would be unsound. */
const OPAQUE_CLASSES = [Promise, WeakMap, WeakSet, WeakRef];

function classNamesOf(object) {
  const prototype = Object.getPrototypeOf(object);
  return prototype ? [prototype.constructor?.name, ...classNamesOf(prototype)] : [];
}

/** Return the state that a built-in object keeps outside its properties. Maps and sets have a visible order. */
function contentOf(object) {
  if (object instanceof Map || object instanceof Set) return [...object];
  if (object instanceof ArrayBuffer) return new Uint8Array(object);
  if (object instanceof Date) return object.getTime();
  if (OPAQUE_CLASSES.some((opaque) => object instanceof opaque)) {
    throw new TypeError(`cannot read the state of a ${object.constructor.name}: add its field to leftOut`);
  }
  return null;
}

/** Return a JSON value that is equal for equal states. `leftOut` contains names such as "Class.field". */
function dump(value, leftOut = [], enclosing = []) {
  if (value === null || ["string", "boolean"].includes(typeof value) || Number.isFinite(value)) return value;
  if (typeof value === "function") return { function: value.name };
  if (typeof value !== "object") return { [typeof value]: String(value) };
  if (value instanceof Host) return "the host";
  if (value instanceof Error || value instanceof RegExp) return String(value);
  if (ArrayBuffer.isView(value)) {
    return { bytes: Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("hex") };
  }
  if (enclosing.includes(value)) return { "enclosing object": enclosing.indexOf(value) };

  const path = [...enclosing, value];
  if (Array.isArray(value)) return value.map((item) => dump(item, leftOut, path));
  const classNames = classNamesOf(value);
  const [owner = "Object"] = classNames;
  const parts = { [owner]: dump(contentOf(value), leftOut, path) };
  for (const key of Reflect.ownKeys(value)) {
    if (classNames.some((name) => leftOut.includes(`${name}.${String(key)}`))) continue;
    parts[`${owner}.${String(key)}`] = dump(value[key], leftOut, path);
  }
  return parts;
}

module.exports = { dump };
