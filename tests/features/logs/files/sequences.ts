/**
 * Generated sequences of appends, renames, copies, truncations, deletions and compressions under arbitrary names, while a
 * collector runs and while none does. The answer comes from what the generator wrote:
 *
 * - No line is stored twice, and the lines of a log are in their order.
 * - A line is stored if a collector could find it: in a followed file, or in any file that has a stored line of its log.
 * - For any other line, a warning names a path of its log. Two losses leave no trace, and are exempt: a log that came and
 *   went unseen, and the lines between a copy and the end of its original.
 * - Each log stores its own header, although all headers of a sequence are equal. A log that is named as lost may have
 *   stored only its header: its last line waits for lines that continue it, and a truncation can come first.
 */
import fs from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { gzipSync } from 'node:zlib'
import { expect } from 'vitest'
import type { Logs } from '../../../../src/api/observability.ts'
import { textsOf } from '../../../scenarios/log-collection/log-files.sim.ts'
import type { RealFiles } from './real-files.ts'

/** What one program wrote to one file. */
interface Log {
  readonly lines: string[]
  readonly paths: Set<string>
  /** How many of its lines must be stored. */
  dueLines: number
  isExempt: boolean
  /** A copy was made of it that left the original. */
  wasDoubled?: boolean
  wasCopiedToFollowed?: boolean
}

interface File {
  path: string
  readonly log: Log
  lines: number
  isCompressed: boolean
  /** Its program still appends to it. */
  isWritten: boolean
}

const headers = [
  [],
  ['#Fields: id text'],
  Array.from({ length: 40 }, (_, at) => `#setting ${at} has the same value in every file`),
]
const isFollowed = ({ path }: File): boolean => path.endsWith('.log')

function randomOf(seed: number): (count: number) => number {
  let state = Math.imul(seed + 1, 0x9e3779b1)
  return (count) => {
    state = (state + 0x6d2b79f5) | 0
    const mixed = Math.imul(state ^ (state >>> 15), state | 1)
    return ((mixed ^ (mixed >>> 14)) >>> 0) % count
  }
}

function fileModel(folder: string, seed: number) {
  const below = randomOf(seed)
  const pick = <Item>(items: readonly Item[]): Item => items[below(items.length)] as Item
  const header = headers[seed % 3] as string[]
  const hasTimes = seed % 2 === 0
  const all: Log[] = []
  const files = new Set<File>()
  let count = 0

  function append(path: string): void {
    let file = [...files].find((one) => one.path === path)
    if (file === undefined) {
      const log = { lines: [], paths: new Set([path]), dueLines: 0, isExempt: false }
      file = { path, log, lines: 0, isCompressed: false, isWritten: true }
      all.push(log)
      files.add(file)
      fs.appendFileSync(path, header.map((line) => `${line}\n`).join(''))
    }
    const time = hasTimes ? `${new Date().toISOString()} ` : ''
    const lines = Array.from(
      { length: pick([1, 1, 2, 60]) },
      () => `${time}line ${++count} of the shop`,
    )
    file.lines = file.log.lines.push(...lines)
    fs.appendFileSync(path, `${lines.join('\n')}\n`)
  }

  function copy(file: File, path: string, isCompressed: boolean): void {
    const bytes = fs.readFileSync(file.path)
    fs.writeFileSync(path, isCompressed && !file.isCompressed ? gzipSync(bytes) : bytes)
    files.add({ ...file, path, isCompressed: isCompressed || file.isCompressed, isWritten: false })
    file.log.paths.add(path)
  }

  function destroy(file: File, truncates: boolean): void {
    if (truncates) fs.truncateSync(file.path)
    else fs.rmSync(file.path)
    files.delete(file)
    const left = [...files].filter(({ log }) => log === file.log)
    const isWhole = left.some(({ lines }) => lines >= file.lines)
    const isTraced = file.log.dueLines > 0 && left.every(({ lines }) => lines < file.log.dueLines)
    if (!isWhole && !isTraced) file.log.isExempt = true
  }

  function newPath(file: File, mayFollow: boolean): string {
    const word = `${(below(36 ** 4) + 36 ** 4).toString(36)}${++count}`
    const date = `2027-01-${10 + below(20)}`
    const own = [...file.log.paths][0]
    const others = [
      `${own}.${count}`,
      `${own}.${date}.${count}.gz`,
      `${own}.${word}`,
      `${folder}/${word}`,
      `${folder}/old/${word}`,
    ]
    return pick(
      mayFollow
        ? [...others, `${folder}/${word}.log`, `${folder}/a__${date}_${count}.log`]
        : others,
    )
  }

  /** @returns what it did. */
  function step(): string {
    const file = pick([...files])
    const kind = pick([
      'append',
      'append',
      'append',
      'rename',
      'copytruncate',
      'compress',
      'move',
      'copy',
      'truncate',
      'delete',
    ])
    if (file === undefined || kind === 'append') {
      const written = [...files].filter(({ isWritten }) => isWritten).map(({ path }) => path)
      const path = pick([
        `${folder}/a.log`,
        `${folder}/b.log`,
        ...written.filter((one) => one.endsWith('.log')),
      ])
      append(path)
      return `append ${path} up to ${count}`
    }
    const from = file.path
    // A followed file with only a few lines and no time is taken for a copy only if it alone replaces its original.
    const isShort = !hasTimes && (file.isCompressed || fs.statSync(from).size < 1_024)
    if (kind === 'copy' && isShort && file.log.wasCopiedToFollowed) return 'nothing'
    file.log.wasDoubled ||= kind === 'copy'
    const path = newPath(file, !isShort || !file.log.wasDoubled)
    file.log.wasCopiedToFollowed ||= path.endsWith('.log')
    if (kind === 'rename') {
      fs.renameSync(from, path)
      file.path = path
      file.log.paths.add(path)
    } else if (kind !== 'truncate' && kind !== 'delete') copy(file, path, kind === 'compress')
    if (kind !== 'rename' && kind !== 'copy') destroy(file, kind.endsWith('truncate'))
    return `${kind} ${from} ${path}`
  }

  /** Notes what a collector can find now. */
  function observe(): void {
    for (const file of files) {
      const isFindable = isFollowed(file) || file.path.includes('/old/') || file.log.dueLines > 0
      if (isFindable) file.log.dueLines = Math.max(file.log.dueLines, file.lines)
    }
  }

  return { all, header, below, step, observe }
}

/** @param everyMs with it, scans also fall between the steps, at moments that the seed does not decide. */
export async function checkSequence(
  { root, warnings, collector }: RealFiles,
  seed: number,
  { steps, everyMs = 60_000 }: { readonly steps: number; readonly everyMs?: number },
): Promise<void> {
  const folder = `${root}/${seed}`
  fs.mkdirSync(`${folder}/old`, { recursive: true })
  const { all, header, below, step, observe } = fileModel(folder, seed)
  const files = [{ path: `${folder}/*.log`, rotated: `${folder}/old/*` }]
  const history: string[] = []
  warnings.splice(0)
  let running: Logs | undefined
  async function flush(): Promise<Logs> {
    history.push(running ? 'flush' : 'start')
    running ??= collector(`seed${seed}`, { files, everyMs })
    await running.flush()
    observe()
    return running
  }
  history.push(step())
  await flush()
  for (let done = 0; done < steps; done++) {
    history.push(step())
    if (everyMs < 1_000) await sleep(below(everyMs))
    const next = below(8)
    if (next < (running ? 4 : 2)) await flush()
    if (next > 0) continue
    await running?.stop()
    running = undefined
    history.push('stop')
  }
  const last = await flush()
  const stored = await textsOf(last.find(''))
  await last.stop()

  const warned = warnings.map(({ name, fields }) => `${name} ${fields.path}`)
  const story = [`seed ${seed}`, ...history, ...warned].join('\n').replaceAll(`${folder}/`, '')
  const named = new Set(warned.flatMap((warning) => warning.split(/,? /)))
  const lost = new Set(
    warnings.flatMap(({ name, fields }) => (name === 'logFileLost' ? [fields.path] : [])),
  )
  let logsStored = 0
  let logsCut = 0
  for (const { lines, paths, dueLines, isExempt } of all) {
    const own = stored.filter((line) => lines.includes(line))
    expect(own, story).toEqual(lines.slice(0, Math.max(dueLines, own.length)))
    const isNamed = [...paths].some((path) => named.has(path))
    expect(own.length === lines.length || isExempt || isNamed, `${lines.at(-1)}: ${story}`).toBe(
      true,
    )
    logsStored += Number(own.length > 0)
    logsCut += Number(own.length === 0 && [...paths].some((path) => lost.has(path)))
  }
  for (const line of header) {
    const { length } = stored.filter((one) => one === line)
    expect(length, story).toBeGreaterThanOrEqual(logsStored)
    expect(length, story).toBeLessThanOrEqual(logsStored + logsCut)
  }
}
