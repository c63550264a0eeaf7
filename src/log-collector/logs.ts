/**
 * Log collection: follows the log files of this machine, stores their lines, and finds those of all machines.
 *
 * Promised: each complete line is stored once and in the order of its file, through crashes and rotation.
 * Not promised: lines whose file is deleted or truncated before they were read, unless rotation has left a copy beside it.
 */

import { tokenize } from '../data/search/analyzer.ts'
import { CapabilityMissingError, InvalidArgumentError } from '../errors.ts'
import {
  requireInteger,
  requireLength,
  requireList,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  requirePage,
  requireText,
  shownValue,
} from '../ports/arguments.ts'
import type { HoldfastNode, Page, Part, Running, Waiting } from '../ports/node.ts'
import { checkOptionNames, optionNames } from '../ports/options/option-names.ts'
import { createLifecycle } from '../runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../runtime/lifecycle/outage.ts'
import { settledWithin, sleep } from '../runtime/sleep.ts'
import { loadTimeZone, type TimeZone } from '../runtime/text/time-zone.ts'
import { clockSkewMaxMs } from './batch-reader.ts'
import { dayMs, hourMs, isLineId, minuteMs, type StoredLine } from './chunk.ts'
import { type ChunkStore, chunkStore, waitForStore } from './chunk-store.ts'
import { createCollector, type LogStats } from './collector.ts'
import { findCommand } from './find-command.ts'
import { levels, parseLine, processOf } from './line-parser.ts'
import type { LogFilter, LogLine } from './line-search.ts'
import { countLines, findLines, type LineQuery } from './line-search.ts'
import { otlpExporter } from './otlp/exporter.ts'
import { type OtlpTarget, requireOtlpTarget } from './otlp/target.ts'

export interface LogsOptions {
  /**
   * The files to follow, with their rotated files. `*` matches any characters except `/`. With an empty list the process
   * only searches. Range: 0 to 100 patterns.
   */
  readonly files: readonly string[]
  /** Retention. Older lines are not found, and collectors delete them within an hour. Range: 1 minute to 3_650 days. */
  readonly retainMs: number
  /**
   * The interval at which the files are polled. Range: 10 to 60_000.
   * @defaultValue 500
   */
  readonly everyMs?: number
  /**
   * The name under which checkpoints are stored. Set it if the files outlive the host name, as on a container's volume.
   * Range: 1 to 253 characters.
   * @defaultValue the host name
   */
  readonly machine?: string | undefined
  /**
   * The IANA time zone of times that state none, as in syslog and the defaults of nginx, Java and Python.
   * @defaultValue none: such lines get the time of their collection
   */
  readonly timeZone?: string | undefined
  /** Exports the lines to this OTLP/HTTP endpoint instead of storing them. */
  readonly otlp?: OtlpTarget | undefined
}

export interface Logs extends Running {
  /** The lines that have all words of `text`, in any field, the newest first. Without `limit`, all of them. */
  find(text: string, options?: LogFilter & Page): AsyncIterable<LogLine>
  /** How many lines `find` would give: a value for `alert()`. */
  count(text: string, options?: LogFilter): Promise<number>
  /**
   * Waits until the complete lines that the readable files have now are stored. `timeoutMs` is up to a day; default a minute.
   * With `final`, a last line without a line end is stored too.
   */
  flush(
    options?: Waiting & { readonly timeoutMs?: number; readonly final?: boolean },
  ): Promise<void>
  /** Returns the counts of this process's collector. */
  stats(): LogStats
}

const logsNames = optionNames<LogsOptions>(
  { files: true, retainMs: true, everyMs: true, machine: true, timeZone: true, otlp: true },
  { paths: 'files', retention: 'retainMs' },
)

const otlpNames = optionNames<OtlpTarget>(
  { url: true, headers: true, protocol: true },
  { endpoint: 'url' },
)

const findNames = optionNames<LogFilter & Page>(
  { since: true, level: true, trace: true, process: true, signal: true, after: true, limit: true },
  { traceId: 'trace', from: 'since' },
)

const flushNames = optionNames<NonNullable<Parameters<Logs['flush']>[0]>>({
  timeoutMs: true,
  final: true,
  signal: true,
})

/**
 * Collects the log files of this machine and searches those of all machines. Collection begins at `node.start()` or the
 * first `flush()`.
 *
 * Each complete line is stored once, in the order of its file, across crashes and log rotation.
 * @param name 1 to 50 characters.
 * @experimental
 *
 * @example
 * const shopLogs = logs(node, 'shop', { files: ['logs/*.log'], retainMs: 30 * 86_400_000 })
 * for await (const line of shopLogs.find('timeout', { level: 'error', limit: 100 })) console.log(line.text)
 */
export function logs(node: HoldfastNode, name: string, options: LogsOptions): Logs {
  requireNode(node)
  requireText('name of the logs', name, 50)
  const of = `of the logs "${name}"`
  requireObject(`options ${of}`, options, ['files', 'retainMs'])
  const { files, retainMs, everyMs = 500, machine = node.runtime.identity.machine, otlp } = options
  checkOptionNames(node, `the logs "${name}"`, options, logsNames)
  checkOptionNames(node, `otlp ${of}`, otlp, otlpNames)
  if (!Array.isArray(files) || files.length > 0) requireList(`files ${of}`, files, 100)
  for (const pattern of files) {
    requireText(`a file ${of}`, pattern, 1_024)
    if (pattern.includes('**')) refuse(`a file ${of}`, pattern, 'one * for each level of folders')
  }
  requireInteger(`retainMs ${of}`, retainMs, minuteMs, 3_650 * dayMs)
  requireInteger(`everyMs ${of}`, everyMs, 10, minuteMs)
  requireText(`machine ${of}`, machine, 253)
  if (otlp !== undefined) requireOtlpTarget(`otlp ${of}`, otlp)
  const zone = parseZone(`timeZone ${of}`, options.timeZone)
  const definition = { name, files, retainMs, everyMs, machine, zone, otlp }
  return node.part('logs', name, options, () => logsPart(node, definition))
}

interface Definition extends Required<Omit<LogsOptions, 'timeZone'>> {
  readonly name: string
  readonly machine: string
  readonly zone: TimeZone | undefined
}

function parseZone(subject: string, name: string | undefined): TimeZone | undefined {
  if (name === undefined) return undefined
  try {
    // An abbreviation can select another zone than the one that is meant.
    if (/\/|^UTC$/.test(name)) return loadTimeZone(name)
  } catch {
    // refused below
  }
  return refuse(subject, name, 'UTC, or an IANA name such as Europe/Berlin')
}

function refuse(subject: string, value: unknown, expected: string): never {
  throw new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected ${expected}`)
}

function parseQuery(text: string, filter: LogFilter, nowMs: number, retainMs: number): LineQuery {
  requireLength('text', text, 1_000)
  requireOptions('options of the search', filter)
  const { since = new Date(0), level, trace, process, signal } = filter
  if (!(since instanceof Date) || Number.isNaN(+since)) refuse('since', since, 'a valid Date')
  if (level !== undefined) requireOneOf('level', level, levels)
  if (process !== undefined) requireText('process', process, 255)
  if (trace !== undefined && !(typeof trace === 'string' && /^[\da-f]{32}$/i.test(trace))) {
    refuse('trace', trace, '32 hex digits')
  }
  const words = [...new Set(tokenize(`${text} ${trace ?? ''}`))]
  if (words.length > 32) refuse('text', text, 'at most 32 words')
  const sinceMs = Math.max(0, +since, nowMs - retainMs)
  return {
    words,
    trace: trace?.toLowerCase(),
    level,
    process,
    sinceMs,
    untilMs: nowMs + clockSkewMaxMs,
    signal,
  }
}

async function* toLogLines(groups: AsyncIterable<StoredLine[]>, limit = Number.POSITIVE_INFINITY) {
  let left = limit
  for await (const lines of groups) {
    for (const { id, orderMs, level, raw, machine, file, position } of lines) {
      const { atMs = orderMs, text, trace } = parseLine(raw)
      const process = processOf(file)
      yield { id, at: new Date(atMs), level, text, raw, trace, process, machine, file, position }
      if (--left === 0) return
    }
  }
}

async function expireLines(
  { runtime, observer }: HoldfastNode,
  { name, retainMs }: Definition,
  store: ChunkStore,
  signal: AbortSignal,
): Promise<void> {
  const expiry = trackOutage(
    { runtime, observer },
    {
      task: `retention of logs "${name}"`,
      fields: { name },
      failedEvent: 'logRetentionFailed',
      signal,
    },
  )
  for (let delayMs = minuteMs; !signal.aborted; delayMs = Math.min(retainMs, hourMs)) {
    try {
      await sleep(runtime.timers, delayMs, { signal, background: true })
      await store.expire(Math.floor(runtime.clock.wallMs()) - retainMs - 1, signal)
      expiry.recovered()
    } catch (error) {
      expiry.failed(error)
    }
  }
}

function logsPart(node: HoldfastNode, definition: Definition): Logs & Part {
  const { name, files, retainMs, machine, otlp } = definition
  const { clock, timers, tasks } = node.runtime
  const lifecycle = createLifecycle(`the logs "${name}"`, {
    drain: (drainMs): unknown =>
      (exporter?.pauseMs() ?? 0) <= drainMs && settledWithin(timers, drainMs, flushIfRunning()),
    async close() {
      for (const withdraw of withdrawals) withdraw()
      await running
    },
  })
  const { signal } = lifecycle
  const store = chunkStore(node, name, machine)
  const exporter = otlp && otlpExporter(node, { ...otlp, name, machine }, signal)
  const send = exporter?.send ?? store.write
  const collector = createCollector(node, {
    ...definition,
    signal,
    send,
    pauseMs: exporter?.pauseMs,
  })
  const { stats } = collector
  let running: Promise<void> | undefined

  function buildQuery(text: string, filter: LogFilter = {}): LineQuery {
    signal.throwIfAborted()
    if (otlp) throw new CapabilityMissingError(`the logs "${name}" go to OTLP; search them there`)
    checkOptionNames(node, `a search of the logs "${name}"`, filter, findNames)
    return parseQuery(text, filter, Math.floor(clock.wallMs()), retainMs)
  }
  const find: Logs['find'] = (text, options = {}) => {
    requirePage(options)
    const { after, limit } = options
    if (after !== undefined && !isLineId(after)) refuse('after', after, 'the id of a line')
    return toLogLines(findLines(store, buildQuery(text, options), after), limit)
  }
  const byMinute = (text: string, filter?: LogFilter) => countLines(store, buildQuery(text, filter))

  async function start(): Promise<void> {
    await Promise.all([
      files.length > 0 && node.port('records'),
      exporter?.open() ?? node.port('search'),
    ])
    if (running !== undefined || signal.aborted || files.length === 0) return
    running = new Promise((resolve) =>
      tasks.spawn(`logs ${name}`, () => collector.run().finally(resolve)),
    )
    if (!otlp) tasks.spawn(`retention ${name}`, () => expireLines(node, definition, store, signal))
  }
  const flushIfRunning = async (isFinal = false) =>
    running && !signal.aborted ? collector.flush(isFinal) : undefined

  const withdrawals = [node.observer.snapshot(`logs/${name}`, stats)]
  const command = findCommand({ find, byMinute, stats, retainMs, clock })
  if (!otlp)
    withdrawals.push(node.observer.command(`logs/${name}/find`, { access: 'act' }, command))
  return {
    role: files.length > 0 ? 'worker' : 'tool',
    find,
    async count(text, filter) {
      const minutes = [...(await byMinute(text, filter)).values()]
      return minutes.flatMap(Object.values).reduce((sum, count) => sum + count, 0)
    },
    async flush(options = {}) {
      requireOptions('options of flush', options)
      checkOptionNames(node, `flush() of the logs "${name}"`, options, flushNames)
      const { timeoutMs = minuteMs } = options
      requireInteger('timeoutMs', timeoutMs, 1, dayMs)
      const stored = start().then(() => flushIfRunning(options.final === true))
      await waitForStore(node.runtime, name, { ...options, timeoutMs }, stored, collector.failure)
      signal.throwIfAborted()
    },
    stats,
    start,
    ...lifecycle.running,
  }
}
