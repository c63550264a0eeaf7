// Exits while its SQLite thread loads the native library, the given number of milliseconds after that has begun.
import { readFileSync } from 'node:fs'
import { sqlite } from '../../../../../dist/api/drivers/sqlite.js'
import { nodeRuntime } from '../../../../../dist/api/runtime/nodejs.js'
import { holdfast } from '../../../../../dist/index.js'

const [path, delayMs] = process.argv.slice(2)
process.on('worker', () => {
  while (!readFileSync('/proc/self/maps', 'utf8').includes('photostructure'));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(delayMs))
  process.exit(7)
})
const runtime = nodeRuntime({ sqliteLibraries: ['@photostructure/sqlite'] })
await holdfast({ namespace: 'shop', runtime, otherwise: sqlite(path) }).port('records')
