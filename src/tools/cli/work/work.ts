/**
 * `holdfast work …`: the console's view of the store on the command line. Each function returns the exit code.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireOneOf, shownValue } from '../../../core/options/arguments.ts'
import type { JobTags } from '../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { parseInstant } from '../../../core/runtime/text/instant.ts'
import { requireAdmin } from '../../../features/jobs/core/options.ts'
import { listLiveWorkers } from '../../../features/jobs/core/worker/presence.ts'
import { createStoredWork, type StoredWork } from '../../console/work/stored-work.ts'
import { findStore } from '../../console/work/stores.ts'
import type { WorkAction, WorkFilter, WorkKind } from '../../console/work/types.ts'
import { exitCodeOf } from '../command-line/exit-code.ts'
import { printErrorLine, printText } from '../command-line/output.ts'
import { openNode, operatorName } from '../store/open-node.ts'
import type { StoreValues } from '../store/store-options.ts'
import { formatDetail, formatEntry, formatWorker } from './format.ts'

interface Request extends StoreValues {
  readonly json: boolean
}

interface NameRequest
  extends Request,
    Partial<Record<'status' | 'since' | 'until' | 'text' | 'group' | 'input', string | undefined>> {
  readonly kind: string
  readonly name: string
  readonly tags?: JobTags | undefined
}

interface ActRequest
  extends NameRequest,
    Partial<Record<'at' | 'signal' | 'reason', string | undefined>> {
  readonly action: WorkAction
  readonly ids?: readonly string[]
  readonly priority?: number | undefined
  readonly payload?: unknown
}

async function withWork(
  request: Request,
  run: (work: StoredWork, node: HoldfastNode) => Promise<number>,
) {
  const node = await openNode(request)
  return run(createStoredWork(node), node).finally(() => node.stop())
}

function print({ json }: Request, value: object, text: string): void {
  printText(`${json ? JSON.stringify(value) : text}\n`)
}

function warn(text: string, exitCode: number): number {
  printErrorLine(`holdfast: ${text}`)
  return exitCode
}

function warnUnsearched(count = 0): void {
  if (count > 0) warn(`inputs that could not be searched, and are left out: ${count}`, 0)
}

const unitsMs = { s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** @param direction -1 if a duration lies in the past. */
function parseTime(flag: string, text: string | undefined, direction = -1): number | undefined {
  if (text === undefined) return undefined
  const [, count, unit] = /^(\d{1,4})([smhd])$/.exec(text) ?? []
  const atMs = count
    ? Date.now() + direction * Number(count) * unitsMs[unit as 's']
    : parseInstant(text)
  if (atMs !== undefined) return Math.max(0, atMs)
  throw new InvalidArgumentError(
    `${flag} is ${shownValue(text)}; expected a time with its zone, such as 2027-01-15T08:00Z, or 90m, 12h or 7d`,
  )
}

function toFilter(request: NameRequest, status: string): WorkFilter {
  const { since, until, text, tags, group, input } = request
  const times = { fromMs: parseTime('--since', since), toMs: parseTime('--until', until) }
  // `--text` also finds a part of a number.
  return { status, text: text && `*${text}*`, tags, group, input, ...times }
}

const otherEngineHint = 'for work on another engine, add --queues, --jobs or --database'

/** A misspelt name must not look like an empty one. A broker cannot tell, and lists only dead letters. */
async function requireName(work: StoredWork, node: HoldfastNode, { kind, name }: NameRequest) {
  requireOneOf('KIND', kind as WorkKind, work.kinds)
  const overview = await work.names(kind as WorkKind)
  const storedNames = overview.names.map((item) => item.name)
  if (storedNames.includes(name)) return { ...overview, none: 'there is none' }
  const queues = kind === 'message' ? await findStore(node, 'queues') : undefined
  if (queues !== undefined && queues.admin === undefined) {
    const statuses = overview.statuses.filter(({ status }) => status === 'dead')
    const none = `there is no dead letter, or no queue named ${shownValue(name)}; a queue in the option existing needs --engine`
    return { ...overview, statuses, none }
  }
  const others =
    storedNames.length === 0
      ? `it has none; ${otherEngineHint}`
      : `expected one of: ${storedNames.slice(0, 50).join(', ')}`
  throw new InvalidArgumentError(`the store has no ${kind} named ${shownValue(name)}; ${others}`)
}

export function names(request: Request): Promise<number> {
  return withWork(request, async (work) => {
    for (const kind of work.kinds) {
      for (const { health: _, ...item } of (await work.names(kind)).names) {
        const counts = Object.entries(item.counts).flatMap(([status, count]) =>
          count > 0 ? `${count}${item.isPartial ? '+' : ''} ${status}` : [],
        )
        const state = [...counts, ...(item.isPaused ? ['paused'] : [])].join(', ')
        print(request, { kind, ...item }, `${kind}  ${item.name}  ${state}`.trimEnd())
      }
    }
    return 0
  })
}

export function list(request: NameRequest & { readonly limit: number }): Promise<number> {
  return withWork(request, async (work, node) => {
    const { kind, statuses, none } = await requireName(work, node, request)
    let remaining = request.limit
    for (const status of request.status ? [request.status] : statuses.map((item) => item.status)) {
      const filter = toFilter(request, status)
      let after: string | undefined
      do {
        const limit = Math.min(remaining + 1, 1_000)
        const page = await work.list(kind, request.name, { ...filter, after, limit })
        warnUnsearched(page.progress?.unsearched)
        for (const entry of page.entries) {
          if (remaining-- === 0) return warn('there are more; raise --limit, or filter them', 0)
          print(request, entry, formatEntry(entry))
        }
        after = page.next
      } while (after !== undefined)
    }
    return remaining === request.limit ? warn(none, 0) : 0
  })
}

export function show(request: Request, id: string): Promise<number> {
  return withWork(request, async (work) => {
    const { entries, failures } = await work.find(id)
    for (const { kind, name } of entries) {
      const detail = await work.show(kind, name, id)
      if (detail !== undefined) print(request, detail, formatDetail(detail))
    }
    for (const { kind, message } of failures) warn(`${kind} was not searched: ${message}`, 0)
    if (failures.length > 0) return exitCodeOf.unknown
    return entries.length > 0
      ? 0
      : warn(`there is no work with the id ${shownValue(id)}; ${otherEngineHint}`, 1)
  })
}

export function workers(request: NameRequest): Promise<number> {
  requireOneOf('KIND', request.kind, ['job', 'workflow'])
  return withWork(request, async (work, node) => {
    await requireName(work, node, request)
    const admin = requireAdmin(await node.port('jobs'), 'holdfast work workers')
    const liveWorkers = await listLiveWorkers(node, admin, request.name)
    for (const worker of liveWorkers) print(request, worker, formatWorker(worker))
    return liveWorkers.length > 0 ? 0 : warn('there is none', 0)
  })
}

export function act(request: ActRequest): Promise<number> {
  const { action, name, ids, status, since, until, text, tags, group, input, reason, priority } =
    request
  if (
    ids !== undefined &&
    (ids.length > 0 ? (status ?? since ?? until ?? text ?? tags ?? group ?? input) : !status)
  ) {
    throw new InvalidArgumentError(`${action} takes either ids, or --status with other filters`)
  }
  const target = ids?.length ? { ids } : status ? { filter: toFilter(request, status) } : {}
  const signal = request.signal ? { name: request.signal, payload: request.payload } : undefined
  const details = { reason, signal, priority, dueAtMs: parseTime('--at', request.at, 1) }
  const user = operatorName()
  return withWork(request, async (work, node) => {
    const { kind } = await requireName(work, node, request)
    const total = { applied: 0, skipped: 0 }
    for (let after: string | undefined; ; ) {
      const result = await work
        .act({ kind, name, action, ...target, ...details, after }, user)
        .catch((error) => {
          if (total.applied > 0) warn(`${action}: ${total.applied} applied before this failure`, 0)
          throw error
        })
      const { failure, next } = result
      warnUnsearched(result.unsearched)
      total.applied += result.applied
      total.skipped += result.skipped
      after = next
      if (after !== undefined && failure === undefined) continue
      const counts = `${action}: ${total.applied} applied, ${total.skipped} skipped`
      print(request, { ...total, failure }, counts)
      if (failure !== undefined) return warn(failure.message, exitCodeOf[failure.outcome])
      const hasSkippedIds = 'ids' in target && total.skipped > 0
      return hasSkippedIds
        ? warn(`a skipped id is absent, or its status allows no ${action}`, 1)
        : 0
    }
  })
}
