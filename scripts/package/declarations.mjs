/**
 * Bundles the type declarations that the entry points reach, with their doc comments. They are stored once, in
 * `dist/cjs`, because TypeScript lets an ES module import CommonJS but not the reverse.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'rolldown'
import { dts } from 'rolldown-plugin-dts'
import { read } from '../sources.mjs'
import { ignoringMissing } from '../transpile.mjs'
import { chunkName, isExternal, typeEntryFiles } from './layout.mjs'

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
  return code.replace(/(?<=^export \{ ).*(?= \};$)/m, (list) =>
    list.split(', ').map(restore).join(', '),
  )
}

/** Of `a`, `type a` or `b as a`. */
const exportedName = (item) => item.split(' ').at(-1)

/** The text of an entry point, after that of the module whose names it re-exports with `export *`. */
function entrySource(path) {
  const text = readFileSync(path, 'utf8')
  const [, stem] = /^export \* from "(.*)\.js"/m.exec(text) ?? []
  return stem === undefined ? text : entrySource(join(path, '..', `${stem}.d.ts`)) + text
}

/** @returns for `dist/esm` and `dist/cjs`, pairs of a name and a text. */
export async function buildDeclarations(dist) {
  const { output } = await build({
    input: Object.fromEntries(
      typeEntryFiles.map((path) => [
        `${chunkName(path)}.d`,
        join(dist, path.replace(/js$/, 'd.ts')),
      ]),
    ),
    external: isExternal,
    plugins: [dts({ dtsInput: true, tsconfig: false })],
    checks: { pluginTimings: false },
    output: { minifyInternalExports: false },
    write: false,
  })
  const { peerDependencies } = JSON.parse(read('package.json'))
  const files = { esm: [], cjs: [] }
  for (const { fileName, code, imports, isEntry, facadeModuleId } of output) {
    const restored = isEntry ? restoreTypeOnlyExports(code, entrySource(facadeModuleId)) : code
    const text = ignoringMissing(peerDependencies, restored)
    files.cjs.push([fileName, text])
    // A framework may have separate types for `import` and `require`, so its adapter needs a copy of each kind.
    if (imports.some((id) => Object.hasOwn(peerDependencies, id))) {
      if (!isEntry)
        throw new Error(`${fileName} imports the types of a peer, but is no entry point`)
      files.esm.push([fileName, text.replace(/^(import .*")\.\//gm, '$1../cjs/')])
    } else if (isEntry) {
      files.esm.push([fileName, `export * from "../cjs/${fileName.replace(/d\.ts$/, 'js')}";\n`])
    }
  }
  return files
}
