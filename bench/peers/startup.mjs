// Start, one lock, exit: the whole lifetime of a process, with its resident memory. The programs are in `startup/`.
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import path from 'node:path'
import { mysqlServer } from 'holdfast/testing/engines'
import { bench, now, redisServer, root } from './lib.mjs'

// Node loads the chunks of the complete build, which a build for tests lacks.
const builder = path.join(import.meta.dirname, '../../scripts/build/build.mjs')
execFileSync(process.execPath, [builder, '--if-stale', '--complete'])

const server = await redisServer()
const mysql = await mysqlServer({
  settings: { 'innodb-flush-log-at-trx-commit': '1', 'sync-binlog': '1' },
})
const newFile = () => path.join(root, `${randomUUID()}.db`)
const program = (name, file, argument = () => '') => ({
  name,
  open: () => ({ file: path.join(import.meta.dirname, 'startup', file), argument }),
})

function run({ file, argument }) {
  const start = now()
  const rssMb = Number(execFileSync(process.execPath, [file, argument()]))
  return { value: now() - start, rssMb }
}

await bench({
  subject: 'startup',
  rounds: 11,
  contestants: [
    { ...program('node alone', 'empty.mjs'), floor: true },
    program('node and an empty thread', 'thread.mjs'),
    program('import holdfast', 'import.mjs'),
    program('raw SQLite', 'sqlite.mjs', newFile),
    program('holdfast on a new file', 'holdfast.mjs', newFile),
    program('holdfast', 'holdfast.mjs', () => path.join(root, 'kept.db')),
    program('ioredis with redlock', 'redlock.mjs', () => server.port),
    program('holdfast on MySQL', 'holdfast-mysql.mjs', () => mysql.url),
    program('mysql2', 'mysql2.mjs', () => mysql.url),
  ],
  measures: [{ metric: 'one-lock', unit: 'ms', better: 'lower', run }],
})
await Promise.all([server.stop(), mysql.stop()])
