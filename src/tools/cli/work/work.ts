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
import type {
  WorkAction,
  WorkFilter,
  WorkKind,
  WorkRef,
  WorkTarget,
} from '../../console/work/types.ts'
import { exitCodeOf } from '../command-line/exit-code.ts'
import { printErrorLine, printText } from '../command-line/output.ts'
import { openNode } from '../store/open-node.ts'
import type { StoreValues } from '../store/store-options.ts'
import { formatCounts, formatDetail, formatEntry, formatName, formatWorker } from './format.ts'
import { applyToEnd, listEntries } from './pages.ts'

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
    Partial<Record<'at' | 'signal' | 'reason' | 'revision', string | undefined>> {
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
async function requireName(work: StoredWork, { kind, name }: NameRequest) {
  requireOneOf('KIND', kind as WorkKind, work.kinds)
  const overview = await work.names(kind as WorkKind)
  const storedNames = overview.names.map((item) => item.name)
  if (storedNames.includes(name)) return { ...overview, none: 'there is none' }
  if (overview.isBroker) {
    const none = `there is no dead letter, or no queue named ${shownValue(name)}; a queue in the option existing needs --engine`
    return { ...overview, none }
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
      for (const named of (await work.names(kind)).names) {
        const { health: _, ...item } = named
        print(request, { kind, ...item }, formatName(kind, named))
      }
    }
    return 0
  })
}

export function list(request: NameRequest & { readonly limit: number }): Promise<number> {
  return withWork(request, async (work) => {
    const { name, status, limit } = request
    const { kind, statuses, none } = await requireName(work, request)
    const chosen = status ? [status] : statuses.map((item) => item.status)
    const filters = chosen.map((item) => toFilter(request, item))
    let count = 0
    for await (const entry of listEntries(
      work,
      { kind, name },
      filters,
      Math.min(limit + 1, 1_000),
    )) {
      if (count === limit) return warn('there are more; raise --limit, or filter them', 0)
      print(request, entry, formatEntry(entry))
      count += 1
    }
    return count === 0 ? warn(none, 0) : 0
  })
}

export function show(request: Request, id: string): Promise<number> {
  return withWork(request, async (work) => {
    const { entries, tagged = [], failures } = await work.find(id)
    const newest = tagged.flatMap(({ kind, name, newest }) =>
      newest.map(({ id }) => ({ kind, name, id })),
    )
    const found: readonly (WorkRef & { readonly id: string })[] = [...entries, ...newest]
    for (const entry of found) {
      const detail = await work.show(entry.kind, entry.name, entry.id, entry.revision)
      if (detail !== undefined) print(request, detail, formatDetail(detail))
    }
    for (const { kind, name, count, newest } of tagged)
      if (count > newest.length)
        warn(`${count} entries of ${kind} ${name} have this tag; "work list --tags" lists all`, 0)
    for (const { kind, message } of failures) warn(`${kind} was not searched: ${message}`, 0)
    if (failures.length > 0) return exitCodeOf.unknown
    if (found.length + tagged.length > 0) return 0
    return warn(`there is no work with the id ${shownValue(id)}; ${otherEngineHint}`, 1)
  })
}

export function workers(request: NameRequest): Promise<number> {
  requireOneOf('KIND', request.kind, ['job', 'workflow'])
  return withWork(request, async (work, node) => {
    await requireName(work, request)
    const admin = requireAdmin(await node.port('jobs'), 'holdfast work workers')
    const liveWorkers = await listLiveWorkers(node, admin, request.name)
    for (const worker of liveWorkers) print(request, worker, formatWorker(worker))
    return liveWorkers.length > 0 ? 0 : warn('there is none', 0)
  })
}

function toTarget(request: ActRequest): WorkTarget {
  const { action, ids, revision, status, since, until, text, tags, group, input } = request
  if (ids === undefined) return {}
  const hasConditions = (since ?? until ?? text ?? tags ?? group ?? input) !== undefined
  const isValid = ids.length > 0 ? !hasConditions : status !== undefined
  if (!isValid)
    throw new InvalidArgumentError(`${action} takes either ids, or --status with other filters`)
  if (revision !== undefined && (ids.length !== 1 || status !== undefined))
    throw new InvalidArgumentError('--revision takes one id, and no --status')
  if (ids.length === 0) return { filter: toFilter(request, status as string) }
  const shown = revision ?? status
  return { ids, revisions: shown === undefined ? undefined : ids.map(() => shown) }
}

export function act(request: ActRequest): Promise<number> {
  const { action, name, reason, priority } = request
  const target = toTarget(request)
  const signal = request.signal ? { name: request.signal, payload: request.payload } : undefined
  const details = { reason, signal, priority, dueAtMs: parseTime('--at', request.at, 1) }
  return withWork(request, async (work) => {
    const { kind } = await requireName(work, request)
    const result = await applyToEnd(work, { kind, name, action, ...target, ...details })
    const { failure, skipped } = result
    print(request, result, `${action}: ${formatCounts(result)}`)
    if (failure !== undefined) return warn(failure.message, exitCodeOf[failure.outcome])
    return target.ids !== undefined && skipped > 0 ? 1 : 0
  })
}
