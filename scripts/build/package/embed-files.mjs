/**
 * Copies into modules the files that the package otherwise reads from its own folder: the programs of the worker
 * threads and the console's page. A bundler follows imports only, so these copies are what a bundled program uses.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'rolldown'
import { licences } from '../licences.mjs'
import { replaceFile } from './layout.mjs'

const workers = [
  'core/runtime/nodejs/sqlite/thread/sqlite-worker.js',
  'core/runtime/nodejs/threads/thread-program.js',
  'core/runtime/nodejs/threads/handler-program.js',
]

async function scriptOf(input) {
  const { output } = await build({
    input,
    platform: 'node',
    transform: { define: { 'import.meta.url': 'undefined' } },
    output: { format: 'cjs', codeSplitting: false, comments: false },
    write: false,
  })
  return output[0].code
}

function writeModule(path, name, entries) {
  const text = JSON.stringify(Object.fromEntries(entries), null, 2)
  replaceFile(path, `export const ${name} = ${text};\n`)
}

/** See `src/core/runtime/dns/packet-codec.ts`. */
async function embedDnsPacket(dist) {
  const globalBuffer = {
    name: 'global-buffer',
    resolveId: (id) => (id === 'buffer' ? '\0buffer' : null),
    load: (id) => (id === '\0buffer' ? 'exports.Buffer = globalThis.Buffer' : null),
  }
  const { output } = await build({
    input: { 'packet-codec': join(dist, '../src/core/runtime/dns/packet-codec.ts') },
    plugins: [globalBuffer, licences()],
    write: false,
  })
  for (const { fileName, code, source } of output) {
    replaceFile(join(dist, 'core/runtime/dns', fileName), code ?? source)
  }
}

export async function embedFiles(dist) {
  await embedDnsPacket(dist)
  writeModule(
    join(dist, 'core/runtime/nodejs/package-files/embedded-workers.js'),
    'embeddedWorkers',
    await Promise.all(workers.map(async (path) => [path, await scriptOf(join(dist, path))])),
  )
  const page = join(dist, 'tools/console/page')
  writeModule(
    join(dist, 'tools/console/server/embedded-page.js'),
    'embeddedPage',
    readdirSync(page).map((name) => [name, readFileSync(join(page, name), 'utf8')]),
  )
}
