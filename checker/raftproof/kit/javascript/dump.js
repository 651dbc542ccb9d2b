// The state of an object, found by reflection. JavaScript hides #private fields and the variables of closures, so each
// of them is an error, unless the adapter lists it in `ignoredFields`.
"use strict";

const { types } = require("node:util");
const { Host } = require("./host");

/** Thrown for a value whose state cannot be read. The text names its field. */
class UnreadableError extends TypeError {
  constructor(what, field) {
    super(`cannot read ${what} in ${field}: return its state from hashed() if a step depends on it, and add the field to ignoredFields`);
  }

  toString() {
    return this.message;
  }
}

const privateFieldsByClass = new Map();

/** Return the names of the #private fields that a class declares, but not of its private methods. */
function privateFieldsOf(type) {
  if (!privateFieldsByClass.has(type)) {
    const uses = String(type).matchAll(/(?:^|[;{}])\s*(#[\w$]+)\s*(?=[=;}\r\n])|\bthis\.(#[\w$]+)\s*=(?!=)/gm);
    privateFieldsByClass.set(type, [...new Set([...uses].map((match) => match[1] ?? match[2]))]);
  }
  return privateFieldsByClass.get(type);
}

function classesOf(object) {
  const prototype = Object.getPrototypeOf(object);
  return prototype ? [prototype.constructor, ...classesOf(prototype)].filter((type) => typeof type === "function") : [];
}

const isNative = (type) => type !== Object && String(type).endsWith("{ [native code] }");

/** Return the state that a built-in object keeps outside its properties. Maps and sets have a visible order. */
function contentOf(object, classes, field) {
  if (object instanceof Map || object instanceof Set || Array.isArray(object)) return [...object];
  if (object instanceof ArrayBuffer) return new Uint8Array(object);
  if (object instanceof Date) return object.getTime();
  if (object instanceof Error || object instanceof RegExp) return String(object);
  if (types.isProxy(object)) throw new UnreadableError("the Proxy", field);
  const tag = Object.prototype.toString.call(object).slice("[object ".length, -1);
  const isIterator = tag.endsWith("Iterator") || types.isGeneratorObject(object);
  if (isIterator || classes.some(isNative)) throw new UnreadableError(`the ${tag}`, field);
  return null;
}

/** Return a JSON value that is equal for equal states. `ignoredFields` contains names such as "Class.field". */
function dump(value, ignoredFields = [], field = "the server", enclosing = []) {
  if (value === null || ["string", "boolean"].includes(typeof value) || Number.isFinite(value)) return value;
  if (typeof value === "function" && String(value).startsWith("class")) return { class: value.name };
  if (typeof value === "function") throw new UnreadableError("the variables of the function", field);
  if (typeof value !== "object") return { [typeof value]: String(value) };
  if (value instanceof Host) return "the host";
  if (ArrayBuffer.isView(value)) {
    return { bytes: Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("hex") };
  }
  if (enclosing.includes(value)) return { "enclosing object": enclosing.indexOf(value) };

  const path = [...enclosing, value];
  const isPlainArray = Array.isArray(value) && Object.keys(value).every((key) => /^\d+$/.test(key));
  if (isPlainArray) return Array.from(value, (item) => dump(item, ignoredFields, field, path));
  const classes = classesOf(value);
  const owner = classes[0]?.name ?? "Object";
  const isIgnored = (key) => classes.some(({ name }) => ignoredFields.includes(`${name}.${String(key)}`));
  const hidden = classes.flatMap(privateFieldsOf).find((key) => !isIgnored(key));
  if (hidden) throw new UnreadableError("the private field", `${owner}.${hidden}`);
  const parts = { [owner]: dump(contentOf(value, classes, field), ignoredFields, field, path) };
  for (const key of Reflect.ownKeys(value)) {
    const label = `${owner}.${String(key)}`;
    const isTrace = key === "stack" && value instanceof Error;
    if (!isIgnored(key) && !isTrace) parts[label] = dump(value[key], ignoredFields, label, path);
  }
  return parts;
}

module.exports = { UnreadableError, dump };
