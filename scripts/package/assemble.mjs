/**
 * Turns the single modules in `dist` into what the package ships: `dist/esm`, `dist/cjs` and the programs.
 */
import { readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { buildChunks } from './chunks.mjs'
import { buildCommonJs } from './commonjs.mjs'
import { buildDeclarations } from './declarations.mjs'
import { embedFiles } from './embed-files.mjs'
import { chunkName, programs, replaceFile, replaceFolder, scenarioRegistry } from './layout.mjs'

function redirectToChunk(dist, path) {
  const target = posix.relative(posix.dirname(`/${path}`), `/esm/${chunkName(path)}.js`)
  const shebang = path === 'cli/main.js' ? '#!/usr/bin/env node\n' : ''
  replaceFile(join(dist, path), `${shebang}export * from "${target}";\n`)
}

/**
 * `dist/index.js` can be imported by its path. In a checkout it must stay with the single modules that tests import
 * beside it, or they would get two copies of the library. The package has only the chunks.
 */
function redirectIndex(dist) {
  const code = readFileSync(join(dist, 'index.js'), 'utf8')
  const names = [...code.matchAll(/^export \{ (.*) \}/gm)].map(([, list]) => list).join(', ')
  replaceFile(join(dist, 'index.single.js'), code)
  replaceFile(
    join(dist, 'index.js'),
    `import { existsSync } from "node:fs";
const isCheckout = existsSync(new URL("index.single.js", import.meta.url));
export const { ${names} } = await import(isCheckout ? "./index.single.js" : "./esm/index.js");\n`,
  )
}

export async function assemblePackage(dist) {
  await embedFiles(dist)
  const [chunks, declarations] = await Promise.all([buildChunks(dist), buildDeclarations(dist)])
  replaceFolder(join(dist, 'cjs'), [
    ['package.json', '{ "type": "commonjs" }\n'],
    ...(await buildCommonJs(chunks)),
    ...declarations.cjs,
  ])
  replaceFolder(join(dist, 'esm'), [
    // For each import of a `.js` file, Node 24 parses the `exports` of the nearest `package.json`, and the root's are long.
    ['package.json', '{ "type": "module", "sideEffects": false }\n'],
    ...chunks,
    ...declarations.esm,
  ])
  for (const path of [...programs, scenarioRegistry]) redirectToChunk(dist, path)
  redirectIndex(dist)
}
