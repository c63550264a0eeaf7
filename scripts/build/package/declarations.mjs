/**
 * Bundles the type declarations that the entry points reach, with their doc comments. They are stored once, in
 * `dist/cjs`, because TypeScript lets an ES module import CommonJS but not the reverse.
 */
import { join } from 'node:path'
import { build } from 'rolldown'
import { parseSync } from 'rolldown/utils'
import { dts } from 'rolldown-plugin-dts'
import { read } from '../../sources.mjs'
import { ignoringMissing } from '../transpile.mjs'
import { chunkName, entryFiles, isBundled, isExternal } from './layout.mjs'

/**
 * A program compiled with `declaration` must be able to name each interface that it infers, also one that is not public.
 * So a chunk exports them all, and an entry point that has such interfaces becomes a re-export of its public names.
 * @returns pairs of a name and a text.
 */
function withNameableTypes(fileName, code, isEntry) {
  const items = parseSync(fileName, code).module.staticExports.flatMap(({ entries }) => entries)
  const exported = items.flatMap(({ localName, exportName }) => [localName.name, exportName.name])
  const declared = new Set(code.match(/(?<=^(?:interface|declare (?:abstract )?class) )[\w$]+/gm))
  const hidden = [...declared].filter((name) => !exported.includes(name))
  if (hidden.length === 0) return [[fileName, code]]
  const complete = `${code}\nexport type { ${hidden.join(', ')} };\n`
  if (!isEntry) return [[fileName, complete]]
  const stem = fileName.replace(/\.d\.ts$/, '-all')
  // An overloaded function is exported once for each signature.
  const names = [...new Set(items.map(({ exportName }) => exportName.name))].join(', ')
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
    checks: { bundlerTimings: false },
    output: { minifyInternalExports: false },
    write: false,
  })
  const { peerDependencies } = JSON.parse(read('package.json'))
  const files = { esm: [], cjs: [] }
  for (const { fileName, code, imports, isEntry } of output) {
    const bundled = imports.find(isBundled)
    if (bundled)
      throw new Error(`${fileName} imports types of ${bundled}, which users do not install`)
    const parts = withNameableTypes(fileName, ignoringMissing(peerDependencies, code), isEntry)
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
