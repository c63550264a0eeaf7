/**
 * `holdfast work …`: the console's view of the store on the command line. Each function returns the exit code.
 */
import process from 'node:process'
import type { WorkAction, WorkFilter, WorkKind } from '../../console/work/contract.ts'
import { type StoredWork, storedWork } from '../../console/work/stored-work.ts'
import { storeOf } from '../../console/work/stores.ts'
import { InvalidArgumentError } from '../../errors.ts'
import { requireAdmin } from '../../jobs/core/options.ts'
import { listLiveWorkers } from '../../jobs/core/worker/presence.ts'
import { requireOneOf, shownValue } from '../../ports/arguments.ts'
import type { JobTags } from '../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { parseInstant } from '../../runtime/text/instant.ts'
import { exitCodeOf } from '../command-line/exit-code.ts'
import { openNode } from '../store/open-node.ts'
import type { StoreValues } from '../store/store-options.ts'
import { detailText, entryLine, harmless, workerLine } from './lines.ts'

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
  return run(storedWork(node), node).finally(() => node.stop())
}

function print({ json }: Request, value: object, text: string): void {
  process.stdout.write(`${json ? JSON.stringify(value) : harmless(text)}\n`)
}

function remark(text: string, exitCode: number): number {
  process.stderr.write(`holdfast: ${harmless(text)}\n`)
  return exitCode
}

function remarkUnsearched(count = 0): void {
  if (count > 0) remark(`inputs that could not be searched, and are left out: ${count}`, 0)
}

const unitsMs = { s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** @param direction -1 if a duration lies in the past. */
function timeOf(flag: string, text: string | undefined, direction = -1): number | undefined {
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

function filterOf(request: NameRequest, status: string): WorkFilter {
  const { since, until, text, tags, group, input } = request
  const times = { fromMs: timeOf('--since', since), toMs: timeOf('--until', until) }
  // `--text` also finds a part of a number.
  return { status, text: text && `*${text}*`, tags, group, input, ...times }
}

const elsewhere = 'for work on another engine, add --queues, --jobs or --database'

/** A misspelt name must not look like an empty one. A broker cannot tell, and lists only dead letters. */
async function known(work: StoredWork, node: HoldfastNode, { kind, name }: NameRequest) {
  requireOneOf('KIND', kind as WorkKind, work.kinds)
  const found = await work.names(kind as WorkKind)
  const all = found.names.map((one) => one.name)
  if (all.includes(name)) return { ...found, none: 'there is none' }
  const queues = kind === 'message' ? await storeOf(node, 'queues') : undefined
  if (queues !== undefined && queues.admin === undefined) {
    const statuses = found.statuses.filter(({ status }) => status === 'dead')
    const none = `there is no dead letter, or no queue named ${shownValue(name)}; a queue in the option existing needs --engine`
    return { ...found, statuses, none }
  }
  const others =
    all.length === 0
      ? `it has none; ${elsewhere}`
      : `expected one of: ${all.slice(0, 50).join(', ')}`
  throw new InvalidArgumentError(`the store has no ${kind} named ${shownValue(name)}; ${others}`)
}

export function names(request: Request): Promise<number> {
  return withWork(request, async (work) => {
    for (const kind of work.kinds) {
      for (const { health: _, ...one } of (await work.names(kind)).names) {
        const counts = Object.entries(one.counts).flatMap(([status, count]) =>
          count > 0 ? `${count}${one.isPartial ? '+' : ''} ${status}` : [],
        )
        const state = [...counts, ...(one.isPaused ? ['paused'] : [])].join(', ')
        print(request, { kind, ...one }, `${kind}  ${one.name}  ${state}`.trimEnd())
      }
    }
    return 0
  })
}

export function list(request: NameRequest & { readonly limit: number }): Promise<number> {
  return withWork(request, async (work, node) => {
    const { kind, statuses, none } = await known(work, node, request)
    let left = request.limit
    for (const status of request.status ? [request.status] : statuses.map((one) => one.status)) {
      const filter = filterOf(request, status)
      let after: string | undefined
      do {
        const limit = Math.min(left + 1, 1_000)
        const page = await work.list(kind, request.name, { ...filter, after, limit })
        remarkUnsearched(page.progress?.unsearched)
        for (const entry of page.entries) {
          if (left-- === 0) return remark('there are more; raise --limit, or filter them', 0)
          print(request, entry, entryLine(entry))
        }
        after = page.next
      } while (after !== undefined)
    }
    return left === request.limit ? remark(none, 0) : 0
  })
}

export function show(request: Request, id: string): Promise<number> {
  return withWork(request, async (work) => {
    const { entries, failures } = await work.find(id)
    for (const { kind, name } of entries) {
      const detail = await work.show(kind, name, id)
      if (detail !== undefined) print(request, detail, detailText(detail))
    }
    for (const { kind, message } of failures) remark(`${kind} was not searched: ${message}`, 0)
    if (failures.length > 0) return exitCodeOf.unknown
    return entries.length > 0
      ? 0
      : remark(`there is no work with the id ${shownValue(id)}; ${elsewhere}`, 1)
  })
}

export function workers(request: NameRequest): Promise<number> {
  requireOneOf('KIND', request.kind, ['job', 'workflow'])
  return withWork(request, async (work, node) => {
    await known(work, node, request)
    const admin = requireAdmin(await node.port('jobs'), 'holdfast work workers')
    const found = await listLiveWorkers(node, admin, request.name)
    for (const worker of found) print(request, worker, workerLine(worker))
    return found.length > 0 ? 0 : remark('there is none; workers of release 0.3 are not listed', 0)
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
  const target = ids?.length ? { ids } : status ? { filter: filterOf(request, status) } : {}
  const signal = request.signal ? { name: request.signal, payload: request.payload } : undefined
  const details = { reason, signal, priority, dueAtMs: timeOf('--at', request.at, 1) }
  const user = `${process.env.USER ?? process.env.USERNAME ?? 'unknown'} (command line)`
  return withWork(request, async (work, node) => {
    const { kind } = await known(work, node, request)
    const total = { applied: 0, skipped: 0 }
    for (let after: string | undefined; ; ) {
      const acted = await work
        .act({ kind, name, action, ...target, ...details, after }, user)
        .catch((error) => {
          if (total.applied > 0)
            remark(`${action}: ${total.applied} applied before this failure`, 0)
          throw error
        })
      const { failure, next } = acted
      remarkUnsearched(acted.unsearched)
      total.applied += acted.applied
      total.skipped += acted.skipped
      after = next
      if (after !== undefined && failure === undefined) continue
      const counts = `${action}: ${total.applied} applied, ${total.skipped} skipped`
      print(request, { ...total, failure }, counts)
      if (failure !== undefined) return remark(failure.message, exitCodeOf[failure.outcome])
      const isShort = 'ids' in target && total.skipped > 0
      return isShort ? remark(`a skipped id is absent, or its status allows no ${action}`, 1) : 0
    }
  })
}
