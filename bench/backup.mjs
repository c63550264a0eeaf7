// What does a backup cost? Base backup and restore beside the databases' own tools and the floor,
// and an SQLite writer at full speed with and without a backup.
//
//   node bench/backup.mjs [--rounds 3] [--only a,b]      MEGABYTES=40 sets the size of the data
//
// Archives are folders. `rssMB` is the peak of this process so far: compare two sizes.
import { execFile } from 'node:child_process'
import { chmodSync, mkdtempSync, rmSync, statSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
import { promisify } from 'node:util'
import { holdfast } from 'holdfast'
import { backup } from 'holdfast/data'
import { files } from 'holdfast/drivers/files'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import pg from 'pg'
import { bench, check, now, postgresServer, root } from './peers/lib.mjs'

const rows = Number(process.env.MEGABYTES ?? 40) * 4_000
const shell = (line) => promisify(execFile)('sh', ['-c', line])
function freshFolder() {
  const folder = mkdtempSync(`${root}/backup-`)
  chmodSync(folder, 0o755)
  return folder
}
async function timed(work) {
  const began = now()
  await work()
  return now() - began
}

const file = `${root}/orders.db`
const own = new DatabaseSync(file)
const note = `'${'one kelp soap, to be left at the door; '.repeat(5)}'`
own.exec(`create table orders as with recursive n (i) as (select 1 union all select i + 1 from n where i < ${rows})
  select i, hex(randomblob(16)) || ${note} note from n; pragma journal_mode = wal; pragma busy_timeout = 60000`)
const server = await postgresServer()
const pool = new pg.Pool({ connectionString: server.url })
await pool.query(
  `create table orders as select i, md5(i::text) || ${note} from generate_series(1, ${rows}) i`,
)
await pool.query('vacuum freeze orders')
await pool.query('select pg_switch_wal(); checkpoint')

function defined(from, folder) {
  const waiting = new Map()
  function event(name, fields) {
    check(name !== 'backupFailed', fields?.error)
    waiting.get(name)?.()
  }
  const otherwise = sqlite(`${folder}/node.db`)
  const node = holdfast({ namespace: 'bench', otherwise, observe: [{ event }] })
  const timing = { everyMs: 86_400_000, retainMs: 0, logEveryMs: 500 }
  const nightly = backup(node, 'orders', { from, to: files(folder), ...timing })
  const until = (name) =>
    Promise.all([new Promise((done) => waiting.set(name, done)), node.start()])
  return { node, nightly, until }
}

const ours = (from) => async (folder) => {
  const taking = defined(from, folder)
  const value = await timed(() => taking.until('backupTaken'))
  await taking.node.stop()
  const { node, nightly } = defined(from, folder)
  const restoreMs = await timed(() => nightly.restore({ into: `${folder}/restored` }))
  await node.stop()
  await pool.query('select pg_drop_replication_slot(slot_name) from pg_replication_slots')
  return { value, restoreMs, rssMB: process.resourceUsage().maxRSS / 1_024 }
}
const tool = (work) => async (folder) => ({ value: await timed(() => work(folder)) })
const basebackup = (flags) =>
  tool((to) => shell(`pg_basebackup -d ${server.url} -D ${to} -Ft -c fast ${flags}`))
const vacuumInto = tool((to) => {
  own.exec(`vacuum into '${to}/copy'`)
  return shell(`gzip -1 ${to}/copy && sync ${to}/copy.gz`)
})
const copy = tool((to) => shell(`cp --reflink=never ${file} ${to}/copy && sync ${to}/copy`))

/** Commits one row at a time in another process, which never rests. */
async function commits(ms) {
  const program = `const db = new (require('node:sqlite').DatabaseSync)(process.argv[1])
    db.exec('pragma busy_timeout = 60000; pragma synchronous = normal')
    const update = db.prepare('update orders set i = i + 1 where rowid = ?')
    let [count, longestMs] = [0, 0]
    for (let last = performance.now(), end = last + ${ms}; last < end; last = performance.now()) {
      update.run(1 + (count++ % ${rows}))
      longestMs = Math.max(longestMs, performance.now() - last)
    }
    console.log(JSON.stringify({ value: count / ${ms / 1_000}, longestMs }))`
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', program, file])
  return { ...JSON.parse(stdout), walMB: statSync(`${file}-wal`).size / 2 ** 20 }
}
async function commitsWithBackup(folder, ms) {
  const { node, nightly, until } = defined(sqlite(own), folder)
  await until('backupVerified')
  const sample = await commits(ms)
  await nightly.restore({ into: `${folder}/restored`, at: await nightly.wait() })
  await node.stop()
  const restored = new DatabaseSync(`${folder}/restored`)
  const sum = (db) => db.prepare('select sum(i) sum from orders').get().sum
  check(sum(restored) === sum(own), 'the restore has every commit')
  restored.close()
  return sample
}

/** The last contestant is the floor. */
function compare(subject, measure, contestants) {
  async function run(work, ms) {
    const folder = freshFolder()
    own.exec('pragma wal_checkpoint(truncate)')
    return work(folder, ms).finally(() => rmSync(folder, { recursive: true }))
  }
  return bench({
    subject,
    measures: [{ ...measure, warmMs: 0, run }],
    contestants: Object.entries(contestants).map(([name, work], index, all) => {
      return { name, floor: index === all.length - 1, open: () => work }
    }),
  })
}
const base = { metric: 'base backup', unit: 'ms', better: 'lower' }
await compare('sqlite', base, {
  holdfast: ours(sqlite(own)),
  'VACUUM INTO + gzip -1': vacuumInto,
  cp: copy,
})
await compare('postgres', base, {
  holdfast: ours(postgres(pool)),
  'pg_basebackup -Z1': basebackup('-Z1'),
  pg_basebackup: basebackup(''),
})
await compare(
  'sqlite',
  { metric: 'commits', unit: '1/s', better: 'higher' },
  { holdfast: commitsWithBackup, 'no backup': (_, ms) => commits(ms) },
)
await pool.end()
await server.stop()
