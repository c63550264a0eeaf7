/**
 * Builds `dist/cjs` from the ES modules in `dist`, for loaders that cannot `require` an ES module: Jest, and Node before
 * 20.19 and 22.12. Everything else gets the ES modules also through `require`; see `generate-exports.mjs`.
 */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, isAbsolute, join, posix, relative } from 'node:path'
import { build } from 'rolldown'
import { Visitor } from 'rolldown/utils'
import { entryPoints } from './house.mjs'
import { licences } from './licences.mjs'

/** Dependencies without a CommonJS build. They are bundled. */
const esmOnly = /^(jose|devalue|@noble\/hashes)(\/|$)/

const support = '\0commonjs-support'

/**
 * Jest runs a test in a realm of its own, so errors, promises and clones that come from Node's modules are no instances
 * of the test's `Error`, `Promise` or `Date`. These stand-ins accept both.
 */
const realmChecks = {
  Error: 'types.isNativeError(value) || value instanceof DOMException',
  Promise: 'types.isPromise(value)',
  Date: 'types.isDate(value)',
  Map: 'types.isMap(value)',
  Set: 'types.isSet(value)',
  Uint8Array: 'types.isUint8Array(value)',
  ArrayBuffer: 'types.isArrayBuffer(value)',
}
const supportCode = `
import { types } from 'node:util'
${Object.entries(realmChecks)
  .map(
    ([name, check]) =>
      `export const Any${name} = { [Symbol.hasInstance]: (value) => value instanceof ${name} || ${check} }`,
  )
  .join('\n')}

/** Jest has no import(), and an older Node cannot require an ES module. */
export async function requireOrImport(required, imported) {
  try {
    const loaded = required()
    return { default: loaded, ...loaded }
  } catch (error) {
    if (!/^ERR_(REQUIRE_ESM|REQUIRE_ASYNC_MODULE|PACKAGE_PATH_NOT_EXPORTED)$/.test(error?.code)) throw error
    return imported()
  }
}`

const isExternal = (id) => !/^[.\0]/.test(id) && !isAbsolute(id) && !esmOnly.test(id)

/** What must differ in a module's CommonJS form, as `[start, end, text]`. */
function editsOf(program, code, path) {
  const edits = []
  const replace = ({ start, end }, text) => edits.push([start, end, text])
  new Visitor({
    BinaryExpression({ operator, right }) {
      if (operator !== 'instanceof' || !Object.hasOwn(realmChecks, right.name ?? '')) return
      replace(right, `__support.Any${right.name}`)
    },
    ImportExpression(node) {
      const { type, value, start, end } = node.source
      if (type === 'Literal' ? !isExternal(value) : type !== 'Identifier') return
      const name = code.slice(start, end)
      replace(node, `__support.requireOrImport(() => require(${name}), () => import(${name}))`)
    },
    MemberExpression(node) {
      if (node.object.type !== 'MetaProperty' || node.property.name !== 'url') return
      replace(node, `__esmUrl(${JSON.stringify(path)})`)
    },
  }).visit(program)
  return edits
}

function commonJsForm(dist) {
  return {
    name: 'commonjs-form',
    resolveId: (id) => (id === support ? id : null),
    load: (id) => (id === support ? supportCode : null),
    transform(code, id) {
      if (!id.startsWith(dist) || !/instanceof|import[.(]/.test(code)) return null
      const edits = editsOf(this.parse(code), code, relative(dist, id).replaceAll('\\', '/'))
      if (edits.length === 0) return null
      const edited = edits
        .sort(([one], [other]) => other - one)
        .reduce((text, [start, end, put]) => text.slice(0, start) + put + text.slice(end), code)
      return `import * as __support from ${JSON.stringify(support)};\n${edited}`
    },
    /** `import.meta.url` stays that of the ES module, so both builds find the same worker programs and pages. */
    renderChunk(code, { fileName }) {
      if (!code.includes('__esmUrl(')) return null
      const up = posix.relative(posix.dirname(`/cjs/${fileName}`), '/')
      return `${code}\nfunction __esmUrl(path) {
  return require('node:url').pathToFileURL(require('node:path').join(__dirname, '${up}', path)).href
}\n`
    },
  }
}

/** The same declarations, which TypeScript reads as CommonJS below `dist/cjs/package.json`. */
function copyDeclarations(dist) {
  const paths = new Set(entryPoints.map((folder) => join(folder, 'index.d.ts')))
  for (const path of paths) {
    const text = readFileSync(join(dist, path), 'utf8')
    for (const [, stem] of text.matchAll(/(?:from|import)\s*\(?\s*['"](\.[^'"]*)\.js['"]/g)) {
      const imported = join(dirname(path), `${stem}.d.ts`)
      if (existsSync(join(dist, imported))) paths.add(imported)
    }
    mkdirSync(dirname(join(dist, 'cjs', path)), { recursive: true })
    writeFileSync(join(dist, 'cjs', path), text)
  }
}

export async function buildCommonJs(dist) {
  const dir = join(dist, 'cjs')
  rmSync(dir, { recursive: true, force: true })
  await build({
    input: Object.fromEntries(
      entryPoints.map((folder) => [posix.join(folder, 'index'), join(dist, folder, 'index.js')]),
    ),
    platform: 'node',
    external: isExternal,
    plugins: [commonJsForm(dist), licences()],
    checks: { pluginTimings: false, ineffectiveDynamicImport: false },
    output: {
      dir,
      format: 'cjs',
      esModule: true,
      strict: true,
      // An error's `name` is that of its class.
      keepNames: true,
      chunkFileNames: 'chunks/[name]-[hash].js',
      comments: { legal: true },
    },
  })
  writeFileSync(join(dir, 'package.json'), '{ "type": "commonjs" }\n')
  copyDeclarations(dist)
}
