/**
 * Bundles the type declarations that the entry points reach, with their doc comments. They are stored once, in
 * `dist/cjs`, because TypeScript lets an ES module import CommonJS but not the reverse.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'rolldown'
import { dts } from 'rolldown-plugin-dts'
import { read } from '../../sources.mjs'
import { ignoringMissing } from '../transpile.mjs'
import { chunkName, entryFiles, isBundled, isExternal } from './layout.mjs'

const exportList = /(?<=^export \{ ).*(?= \};$)/m

/** The plugin can drop `type` from an export, which would promise a class that the entry point lacks at run time. */
function restoreTypeOnlyExports(code, source) {
  const typeOnly = [...source.matchAll(/^export (type )?\{ (.*) \}/gm)].flatMap(([, all, list]) =>
    list
      .split(', ')
      .filter((item) => all || item.startsWith('type '))
      .map(exportedName),
  )
  const restore = (item) =>
    typeOnly.includes(exportedName(item)) ? item.replace(/^(type )?/, 'type ') : item
  return code.replace(exportList, (list) => list.split(', ').map(restore).join(', '))
}

/** Of `a`, `type a` or `b as a`. */
const exportedName = (item) => item.split(' ').at(-1)

/** The text of an entry point, after that of the module whose names it re-exports with `export *`. */
function entrySource(path) {
  const text = readFileSync(path, 'utf8')
  const [, stem] = /^export \* from "(.*)\.js"/m.exec(text) ?? []
  return stem === undefined ? text : entrySource(join(path, '..', `${stem}.d.ts`)) + text
}

/**
 * A program compiled with `declaration` must be able to name each interface that it infers, also one that is not public.
 * So a chunk exports them all, and an entry point that has such interfaces becomes a re-export of its public names.
 * @returns pairs of a name and a text.
 */
function withNameableTypes(fileName, code, isEntry) {
  const items = exportList.exec(code)?.[0].split(', ') ?? []
  const exported = items.flatMap((item) => item.split(' '))
  const declared = new Set(code.match(/(?<=^(?:interface|declare (?:abstract )?class) )[\w$]+/gm))
  const hidden = [...declared].filter((name) => !exported.includes(name))
  if (hidden.length === 0) return [[fileName, code]]
  const complete = `${code}\nexport type { ${hidden.join(', ')} };\n`
  if (!isEntry) return [[fileName, complete]]
  const stem = fileName.replace(/\.d\.ts$/, '-all')
  const names = items.map((item) => item.replace(/\S+ as /, '')).join(', ')
  return [
    [`${stem}.d.ts`, complete],
    [fileName, `export { ${names} } from "./${stem}.js";\n`],
  ]
}

/** @returns for `dist/esm` and `dist/cjs`, pairs of a name and a text. */
export async function buildDeclarations(dist) {
  const { output } = await build({
    input: Object.fromEntries(
      entryFiles.map((path) => [`${chunkName(path)}.d`, join(dist, path.replace(/js$/, 'd.ts'))]),
    ),
    external: isExternal,
    plugins: [dts({ dtsOnly: true, tsconfig: false })],
    checks: { pluginTimings: false },
    output: { minifyInternalExports: false },
    write: false,
  })
  const { peerDependencies } = JSON.parse(read('package.json'))
  const files = { esm: [], cjs: [] }
  for (const { fileName, code, imports, isEntry, facadeModuleId } of output) {
    const bundled = imports.find(isBundled)
    if (bundled)
      throw new Error(`${fileName} imports types of ${bundled}, which users do not install`)
    const bare = code.replace(/^\/\/#(end)?region.*\n/gm, '')
    const restored = isEntry ? restoreTypeOnlyExports(bare, entrySource(facadeModuleId)) : bare
    const parts = withNameableTypes(fileName, ignoringMissing(peerDependencies, restored), isEntry)
    files.cjs.push(...parts)
    // A framework may have separate types for `import` and `require`, so its adapter needs a copy of each kind.
    if (imports.some((id) => Object.hasOwn(peerDependencies, id))) {
      if (!isEntry)
        throw new Error(`${fileName} imports the types of a peer, but is no entry point`)
      for (const [name, text] of parts)
        files.esm.push([name, text.replace(/^(import .*")\.\//gm, '$1../cjs/')])
    } else if (isEntry) {
      files.esm.push([fileName, `export * from "../cjs/${fileName.replace(/d\.ts$/, 'js')}";\n`])
    }
  }
  return files
}
