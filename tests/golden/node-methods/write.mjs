/** `node tests/golden/node-methods/write.mjs` lets release 0.6 write the dumps in this folder. It never replaces one. */
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import { dumpFile, saveDump } from '../dumps.mjs'
import { builtRelease, newStore, programOn, releases } from '../stores.mjs'

const commit = releases['0.6']
const folder = programOn(builtRelease(commit))
for (const engine of ['sqlite', 'redis', 'postgres', 'mariadb']) {
  if (fs.existsSync(dumpFile('node-methods', engine))) continue
  const store = await newStore(engine)
  try {
    const request = join(folder, 'request.json')
    fs.writeFileSync(request, JSON.stringify({ engine, address: store.address }))
    const args = [join(folder, 'node-methods.mjs'), request]
    const facts = JSON.parse(execFileSync(process.execPath, args, { encoding: 'utf8' }))
    await saveDump('node-methods', store, { commit, facts, writtenAtMs: Date.now() })
  } finally {
    await store.stop()
  }
}
fs.rmSync(folder, { recursive: true })
