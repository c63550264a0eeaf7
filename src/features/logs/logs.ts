/**
 * Log collection: follows the log files of this machine, stores their lines, and finds those of all machines.
 *
 * Promised: each complete line is stored once and in the order of its file, through crashes and rotation.
 * Not promised: lines whose file is deleted or truncated before they were read, unless rotation has left a copy. A warning names the file.
 */

import { CapabilityMissingError } from '../../core/errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireObject,
  requireOptions,
  requirePage,
  requireText,
} from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { HoldfastNode, Page, Part, Running, Waiting } from '../../core/ports/node.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'
import { settledWithin } from '../../core/runtime/sleep.ts'
import { loadTimeZone, type TimeZone } from '../../core/runtime/text/time-zone.ts'
import { dayMs, isLineId, minuteMs, type StoredLine } from './chunk.ts'
import { chunkStore, waitForStore } from './chunk-store.ts'
import { Collector, type LogStats } from './collector.ts'
import { type LogSource, parseSources, refuse } from './files/sources.ts'
import { findCommand } from './find-command.ts'
import { parseLine } from './line-parser.ts'
import { type LogFilter, parseQuery } from './line-query.ts'
import { countLines, findLines, type LineQuery, type LogLine } from './line-search.ts'
import { clockSkewMaxMs } from './line-times.ts'
import { otlpExporter } from './otlp/exporter.ts'
import { type OtlpTarget, requireOtlpTarget } from './otlp/target.ts'
import { expireLines } from './retention.ts'

export interface LogsOptions {
  /**
   * The files to follow, with their rotated files: patterns, or objects with a `path`. With an empty list the process only
   * searches. Range: 0 to 100 patterns.
   */
  readonly files: readonly (string | LogSource)[]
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
  /**
   * The encoding of the files that name none, such as `gbk`.
   * @defaultValue `'utf-8'`
   */
  readonly encoding?: string | undefined
  /** Exports the lines to this OTLP/HTTP endpoint instead of storing them. */
  readonly otlp?: OtlpTarget | undefined
}

export interface Logs extends Running {
  /**
   * The lines that have all words of `text`, in any field, the newest first. Without `limit`, all of them. Words in quotes,
   * and the parts of `10.0.1.5`, must be adjacent. Chinese text matches as a substring.
   */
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
  {
    files: true,
    retainMs: true,
    everyMs: true,
    machine: true,
    timeZone: true,
    encoding: true,
    otlp: true,
  },
  { paths: 'files', retention: 'retainMs' },
)

const otlpNames = optionNames<OtlpTarget>(
  { url: true, headers: true, protocol: true },
  { endpoint: 'url' },
)

const findNames = optionNames<LogFilter & Page>(
  {
    since: true,
    until: true,
    level: true,
    levelMin: true,
    trace: true,
    process: true,
    machine: true,
    where: true,
    signal: true,
    after: true,
    limit: true,
  },
  { traceId: 'trace', from: 'since', to: 'until', service: 'process', minLevel: 'levelMin' },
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
  const { retainMs, everyMs = 500, machine = node.runtime.identity.machine, otlp } = options
  checkOptionNames(node, `the logs "${name}"`, options, logsNames)
  checkOptionNames(node, `otlp ${of}`, otlp, otlpNames)
  const files = parseSources(node, of, options.files, options.encoding)
  requireInteger(`retainMs ${of}`, retainMs, minuteMs, 3_650 * dayMs)
  requireInteger(`everyMs ${of}`, everyMs, 10, minuteMs)
  requireText(`machine ${of}`, machine, 253)
  if (otlp !== undefined) requireOtlpTarget(`otlp ${of}`, otlp)
  const zone = parseZone(`timeZone ${of}`, options.timeZone)
  const definition = { name, files, retainMs, everyMs, machine, zone, otlp }
  return node.part('logs', name, options, () => logsPart(node, definition))
}

interface Definition extends Required<Omit<LogsOptions, 'timeZone' | 'encoding'>> {
  readonly files: readonly LogSource[]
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

async function* toLogLines(groups: AsyncIterable<StoredLine[]>, limit = Number.POSITIVE_INFINITY) {
  let left = limit
  for await (const lines of groups) {
    for (const { id, orderMs, level, raw, process, machine, file, position } of lines) {
      const { atMs = orderMs, isTimeGuessed, text, trace } = parseLine(raw)
      const isData = isTimeGuessed && Math.abs(atMs - orderMs) > clockSkewMaxMs
      const at = new Date(isData ? orderMs : atMs)
      yield { id, at, level, text, raw, trace, process, machine, file, position }
      left -= 1
      if (left === 0) return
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
  const collector = new Collector(node, {
    ...definition,
    signal,
    send,
    pauseMs: exporter?.pauseMs,
  })
  const stats = (): LogStats => collector.stats()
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
      await waitForStore(node.runtime, name, { ...options, timeoutMs }, stored, () =>
        collector.failure(),
      )
      signal.throwIfAborted()
    },
    stats,
    start,
    ...lifecycle.running,
  }
}
