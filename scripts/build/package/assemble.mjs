/**
 * Turns the single modules in `dist` into what the package ships: `dist/esm`, `dist/cjs` and the programs.
 */
import { join } from 'node:path'
import { buildChunks, scenarioPrefix, writeChunks } from './chunks.mjs'
import { buildCommonJs } from './commonjs.mjs'
import { buildDeclarations } from './declarations.mjs'
import { deferChunks } from './defer-chunks.mjs'
import { embedFiles } from './embed-files.mjs'
import { finishChunk } from './finish-chunk.mjs'
import { replaceFolder } from './layout.mjs'

const isShippedModule = (name) => name.endsWith('.js') && !name.startsWith(scenarioPrefix)

export async function assemblePackage(dist) {
  await embedFiles(dist)
  const [files, declarations] = await Promise.all([buildChunks(dist), buildDeclarations(dist)])
  const chunks = files.map(([name, text]) => [
    name,
    isShippedModule(name) ? finishChunk(name, text) : text,
  ])
  replaceFolder(join(dist, 'cjs'), [
    ['package.json', '{ "type": "commonjs" }\n'],
    ...(await buildCommonJs(chunks)),
    ...declarations.cjs,
  ])
  writeChunks(dist, [...deferChunks(chunks), ...declarations.esm])
}
