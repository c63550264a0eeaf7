/**
 * Runs Holdfast's ES modules as CommonJS, for Jest, so that the package needs no second copy of its code.
 * Line numbers stay those of the files in `dist/esm`.
 *
 * This is no general converter. The build guarantees that a chunk has its imports on its first lines and its exports on
 * the last, that chunks import each other in no cycle, and that no string contains one of the replaced expressions.
 */
const { join } = require('node:path')
const { pathToFileURL } = require('node:url')
const { types } = require('node:util')
const bundledDependencies = require('./dependencies.js')
// A test may have mocked `fs`.
const { readFileSync } = typeof jest === 'undefined' ? require('node:fs') : jest.requireActual('fs')

const acceptingAlso = (name, isInstance) => ({
  [Symbol.hasInstance]: (value) => value instanceof globalThis[name] || isInstance(value),
})

/**
 * Jest runs a test in a realm of its own, so errors, promises and clones that come from Node's modules are no instances
 * of the test's `Error`, `Promise` or `Date`. These stand-ins accept both.
 */
const anyRealm = {
  Error: acceptingAlso(
    'Error',
    (value) => types.isNativeError(value) || value instanceof DOMException,
  ),
  Promise: acceptingAlso('Promise', types.isPromise),
  Date: acceptingAlso('Date', types.isDate),
  Map: acceptingAlso('Map', types.isMap),
  Set: acceptingAlso('Set', types.isSet),
  Uint8Array: acceptingAlso('Uint8Array', types.isUint8Array),
  ArrayBuffer: acceptingAlso('ArrayBuffer', types.isArrayBuffer),
}
const realmCheck = new RegExp(`\\binstanceof (${Object.keys(anyRealm).join('|')})(?![\\w$])`, 'g')

const importStatement = /^import (?:\* as )?([\w$]+)?(?:, )?(\{.*\})?(?: from )?(".*");$/gm

function toRequire(_statement, whole, named, specifier) {
  const call = `__loader.load(${specifier});`
  const bindings = [whole, named?.replaceAll(' as ', ': ')].filter(Boolean)
  return bindings.map((binding) => `const ${binding} = ${call}`).join(' ') || call
}

function toReturn(_statement, names, specifier) {
  const members = names.replace(/([\w$]+) as ([\w$]+)/g, '$2: $1')
  if (specifier === undefined) return `return ${members};`
  return `const ${names.replace(/ as [\w$]+/g, '')} = __loader.load(${specifier}); return ${members};`
}

function toFunctionBody(source) {
  return source
    .replace(/^module\.exports = /, 'return ')
    .replace(/^(?:import .*\n)+/, (imports) => imports.replace(importStatement, toRequire))
    .replace(/\bexport (\{.*\})(?: from (".*"))?;\s*$/, toReturn)
    .replace(/(?<![\w$.])import\(/g, '__loader.loadAsync(')
    .replaceAll('import.meta.url', '__loader.url')
    .replace(realmCheck, 'instanceof __loader.anyRealm.$1')
}

function runChunk(file) {
  const url = pathToFileURL(file).href
  const body = toFunctionBody(readFileSync(file, 'utf8'))
  const code = `(function (__loader) { 'use strict'; ${body}\n})`
  // biome-ignore lint/security/noGlobalEval: `vm` would compile in the main realm, not in that of the Jest test
  const run = globalThis.eval(`${code}\n//# sourceURL=${/[\s'"]/.test(file) ? url : file}`)
  return run({ load, loadAsync, anyRealm, url })
}

const chunks = new Map()

function load(specifier) {
  if (!specifier.startsWith('./')) return require(bundledDependencies[specifier] ?? specifier)
  // See `defer-chunks.mjs`. The code is run from here, so that it gets `anyRealm`.
  if (specifier.endsWith('.require.cjs')) return () => load(specifier.replace('.require.', '.'))
  if (!chunks.has(specifier)) chunks.set(specifier, runChunk(join(__dirname, '../esm', specifier)))
  return chunks.get(specifier)
}

/** Jest has no `import()`, but its `require` cannot load a URL. */
async function loadAsync(specifier) {
  if (/^(file|data):/.test(specifier)) return import(specifier)
  // As with `import()`, the importing chunk runs to its end first.
  await undefined
  const loaded = load(specifier)
  return specifier.startsWith('./') ? loaded : { default: loaded, ...loaded }
}

/** The exports are writable, as `jest.spyOn` needs. */
exports.loadEntry = (specifier) =>
  Object.defineProperty({ ...load(specifier) }, '__esModule', { value: true })
