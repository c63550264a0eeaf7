/** Which real file continues which, and what is reported when none does. */
import fs from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { gzipSync } from 'node:zlib'
import { afterAll, beforeEach, expect, it } from 'vitest'
import type { Logs } from '../../../../src/api/observability.ts'
import { textsOf } from '../../../scenarios/log-collection/log-files.sim.ts'
import { realFiles } from './real-files.ts'
import { checkSequence } from './sequences.ts'

const files = realFiles()
afterAll(() => files[Symbol.asyncDispose]())

let count = 0
const at = (path: string): string => `${files.root}/case${count}/${path}`
const write = (path: string, content: string | Uint8Array): void => {
  fs.mkdirSync(at(path).replace(/[^/]*$/, ''), { recursive: true })
  fs.appendFileSync(at(path), content)
}
const start = (...patterns: string[]): Logs =>
  files.collector(`case${count}`, { files: patterns.map(at) })
const stored = (app: Logs) => app.flush().then(() => textsOf(app.find('')))
const warned = () =>
  files.warnings.map(({ name, fields }) =>
    `${name} ${fields.path ?? fields.pattern}`.replaceAll(at(''), ''),
  )

/** Runs a collector until it has stored what there is. */
async function collect(...patterns: string[]): Promise<string[]> {
  const app = start(...patterns)
  return stored(app).finally(() => app.stop())
}

beforeEach(() => {
  count += 1
  files.warnings.splice(0)
})

it.each([0, 1, 2, 3, 4, 5])('LG-1, LG-2: generated rotations, seed %i', (seed) =>
  checkSequence(files, seed, { steps: 25 }),
)

const untimed = (lines: number): string[] =>
  Array.from({ length: lines }, (_, line) => `line ${line} of a log without times`)
const textOf = (lines: number): string => `${untimed(lines).join('\n')}\n`

it('LG-2: a gzip file is the original of a partial copy that is larger on disk', async () => {
  write('app.log.1', textOf(60))
  write('app.log.2.gz', gzipSync(textOf(61)))
  expect(await collect('app.log')).toEqual(untimed(61))
})

it('LG-2: a stream goes on from a partial copy to a gzip file that the pattern matches', async () => {
  write('a.log', textOf(60))
  await collect('*.log')
  // The stream's inode comes first, whatever its length.
  fs.renameSync(at('a.log'), at('partial'))
  fs.writeFileSync(at('partial'), gzipSync(textOf(60)))
  write('whole.log', gzipSync(textOf(61)))
  expect(await collect('*.log')).toEqual(untimed(61))
})

it('LG-2: follows a short file that moves between the listing of a search and its reads', async () => {
  write('a.log', 'one\n')
  const app = start('*.log')
  await app.flush()
  const move = (from: string, to: string): void => {
    write(to, fs.readFileSync(at(from)))
    fs.rmSync(at(from))
  }
  move('a.log', 'kept')
  const { disk } = files.node.runtime
  const { stat } = disk
  let reads = 0
  disk.stat = (path) => {
    // The first read finds that the stream has lost its file, and the second belongs to the search.
    if (path === at('kept') && ++reads === 2) move('kept', 'b.log')
    return stat(path)
  }
  await app.flush().finally(() => Object.assign(disk, { stat }))
  expect(reads).toBe(2)
  expect(await stored(app)).toEqual(['one'])
  await app.stop()
})

it('LG-4: reads the rotated files beside the target of a link', async () => {
  write('pods/0.log', 'one\n')
  fs.mkdirSync(at('links'))
  fs.symlinkSync('../pods/0.log', at('links/cart.log'))
  await collect('links/*.log')
  write('pods/0.log', 'two\n')
  fs.renameSync(at('pods/0.log'), at('pods/any name'))
  write('pods/0.log.20270115-103000.gz', gzipSync('three\n'))
  write('pods/0.log', 'four\n')
  expect(await collect('links/*.log')).toEqual(['one', 'two', 'three', 'four'])
  expect(warned()).toEqual([])
})

it('names a file that it cannot find, and a sibling that an unseen rotation may have made', async () => {
  write('app.log', 'one\n')
  write('notes.txt', 'not a log\n')
  fs.utimesSync(at('notes.txt'), 1e9, 1e9)
  await collect('app.log')
  fs.rmSync(at('app.log'))
  write('monday', 'two\n')
  write('app.log', 'three\n')
  expect(await collect('app.log')).toEqual(['one', 'three'])
  expect(warned()).toEqual(['logFileSkipped monday', 'logFileVanished app.log'])
  files.warnings.splice(0)
  await collect('app.log')
  expect(warned()).toEqual([])
})

it('does not read an archive from before its checkpoints, whose own may have been forgotten', async () => {
  write('app.log', 'new\n')
  await collect('*.log')
  write('app.log.2027-01-01.0.gz', gzipSync('old\n'))
  fs.utimesSync(at('app.log.2027-01-01.0.gz'), 1e9, 1e9)
  write('app.log.2027-01-15.0.gz', gzipSync('unseen\n'))
  expect(await collect('*.log')).toEqual(['new', 'unseen'])
})

it('does not go on with a file whose pattern was removed', async () => {
  write('a.log', 'a\n')
  write('b.log', 'b\n')
  await collect('a.log', 'b.log')
  write('b.log', 'later\n')
  expect(await collect('a.log')).not.toContain('later')
  expect(warned()).toEqual([])
})

it('LG-2: stores short files with the same lines, each under its name', async () => {
  write('a.log', 'started\n')
  const app = start('*.log')
  await app.flush()
  write('b.log', 'started\n')
  await app.flush()
  fs.rmSync(at('a.log'))
  await app.flush()
  write('c.log', 'started\nworking\n')
  await app.flush()
  const counts = ['a', 'b', 'c'].map((process) => app.count('', { process }))
  expect(await Promise.all(counts)).toEqual([1, 1, 2])
  await app.stop()
})

it('takes folders, braces and classes, and names a pattern or a file that gives no lines', async () => {
  for (const path of ['a/x', 'b/x.txt', 'c/x1.log', 'c/xy.log', 'd/[id].log'])
    write(path, `${path}\n`)
  write('a/x.xz', Buffer.from('fd377a585a000a', 'hex'))
  const lines = await collect('a/', '{b,e}/?.{log,txt}', 'c/x[0-9].log', 'd/[id].log', 'e/*.log')
  expect(lines.sort()).toEqual(['a/x', 'b/x.txt', 'c/x1.log', 'd/[id].log'])
  expect(warned()).toEqual(['logPatternUnmatched e/*.log', 'logFileSkipped a/x.xz'])
})

it('never opens a SQLite file, whose locks this process would lose', async () => {
  const { disk } = files.node.runtime
  const { open } = disk
  const opened: string[] = []
  for (const path of ['app.log', 'a.db', 'state', 'state-wal', 'state-shm']) write(path, 'one\n')
  disk.open = (path, mode) => {
    if (path.startsWith(at(''))) opened.push(path)
    return open(path, mode)
  }
  await collect('*').finally(() => Object.assign(disk, { open }))
  expect(new Set(opened)).toEqual(new Set([at('app.log')]))
})

it.runIf(process.platform === 'linux')(
  'LG-2: follows a deleted file until its writer closes it, however long that is quiet',
  async () => {
    write('a.log', 'one\n')
    const writer = fs.openSync(at('a.log'), 'a')
    const app = start('*.log')
    await app.flush()
    fs.rmSync(at('a.log'))
    const flushAfterQuiet = async () => {
      await app.flush()
      await delay(5_100)
      await app.flush()
    }
    await flushAfterQuiet()
    fs.writeSync(writer, 'two\n')
    expect(await stored(app)).toEqual(['one', 'two'])
    fs.closeSync(writer)
    await flushAfterQuiet()
    expect(app.stats().files).toBe(0)
    expect(warned()).toEqual([])
    await app.stop()
  },
)
