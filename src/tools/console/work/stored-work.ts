/**
 * The facade over all kinds of stored work, for the console's routes and the command line. It validates its arguments, which
 * may be untrusted, and logs every action.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { type CommandFailure, commandFailure } from '../../../core/observability/publications.ts'
import {
  requireInteger,
  requireList,
  requireObject,
  requireOneOf,
  requireText,
} from '../../../core/options/arguments.ts'
import { requireTags } from '../../../core/options/tags.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { historyPeriods } from '../../../features/jobs/core/history/reader.ts'
import { type ActionLog, type ActionResult, createActionLog } from './action-log.ts'
import type { WorkForms } from './forms/types.ts'
import type { WorkWorker } from './health/types.ts'
import type { HistoryQuery, WorkHistory } from './history.ts'
import { createStoredLocks } from './locks/stored-locks.ts'
import type { StoredLocks } from './locks/types.ts'
import { createOperatorRules } from './rules/operator-rules.ts'
import type { OperatorRules } from './rules/types.ts'
import { patternLengthMax } from './search/error-pattern.ts'
import { anyStatus, digestsMax } from './search/report.ts'
import { searchPage } from './search/search.ts'
import { parseTag, type TaggedWork } from './search/tag-text.ts'
import { type WorkSources, workSources } from './sources.ts'
import type {
  WorkAction,
  WorkActResult,
  WorkDetail,
  WorkEntry,
  WorkFilter,
  WorkKind,
  WorkName,
  WorkPage,
  WorkQuery,
  WorkSource,
  WorkStatus,
  WorkTarget,
} from './types.ts'

export interface KindNames {
  readonly kind: WorkKind
  readonly statuses: readonly WorkStatus[]
  readonly names: readonly WorkName[]
  readonly isBroker?: boolean | undefined
}

export interface FindResult {
  readonly entries: readonly WorkEntry[]
  /** Present if the text has the form `name=value`. */
  readonly tagged?: readonly TaggedWork[]
  /** The kinds that could not be searched. */
  readonly failures: readonly (CommandFailure & { readonly kind: WorkKind })[]
}

export interface ActRequest extends WorkTarget {
  readonly kind: WorkKind
  readonly name: string
  readonly action: WorkAction
}

export interface StoredWork extends WorkForms {
  readonly kinds: readonly WorkKind[]
  readonly log: ActionLog
  readonly locks: StoredLocks
  readonly rules: OperatorRules
  names(kind: WorkKind): Promise<KindNames>
  list(kind: WorkKind, name: string, query: WorkQuery): Promise<WorkPage>
  history(kind: WorkKind, query: HistoryQuery): Promise<readonly WorkHistory[]>
  /** Searches every kind for exactly this id, and jobs, runs and transactions also for a tag such as `customer=c7`. */
  find(id: string): Promise<FindResult>
  show(kind: WorkKind, name: string, id: string, revision?: string): Promise<WorkDetail | undefined>
  /** Lists the workers of one job or workflow name, or of all names. */
  workers(name?: string): Promise<readonly WorkWorker[]>
  /** @param user the operator's name, for the action log. */
  act(request: ActRequest, user?: string): Promise<WorkActResult>
}

const actions = [
  'retry',
  'cancel',
  'discard',
  'signal',
  'pause',
  'resume',
  'run-now',
  'reschedule',
  'run-again',
  'skip',
  'roll-back',
  'force',
]
const textLengthMax = 512
const cursorLengthMax = 2_000

export function createStoredWork(
  node: HoldfastNode,
  sources: WorkSources = workSources,
): StoredWork {
  const kinds = Object.keys(sources) as WorkKind[]
  const log = createActionLog(node)
  const opened = new Map<WorkKind, WorkSource>()

  async function getSource(kind: WorkKind): Promise<WorkSource> {
    requireOneOf('kind', kind, kinds)
    const source = opened.get(kind) ?? (await (sources as Required<WorkSources>)[kind](node))
    opened.set(kind, source)
    return source
  }

  const loadForms = async () => (await import('./forms/forms.ts')).createWorkForms(node, log)

  return {
    kinds,
    log,
    locks: createStoredLocks(node, log),
    rules: createOperatorRules(node, log),
    form: async (request) => (await loadForms()).form(request),
    submit: async (request, user) => (await loadForms()).submit(request, user),
    async names(kind) {
      const source = await getSource(kind)
      const { statuses, isBroker } = source
      return { kind, statuses, names: await source.names(), ...(isBroker && { isBroker }) }
    },
    async list(kind, name, query) {
      const source = await getSource(kind)
      requireKey('name', name)
      requireFilter(kind, source, query)
      requireInteger('limit', query.limit, 1, 1_000)
      if (query.after !== undefined) requireText('after', query.after, cursorLengthMax)
      if (query.tally !== undefined) requireOneOf('tally', query.tally, ['count', 'errors'])
      return searchPage(source, name, query, node.runtime.clock)
    },
    async workers(name) {
      if (name !== undefined) requireKey('name', name)
      return (await import('./health/workers.ts')).listWorkers(node, name)
    },
    async history(kind, { name, period }) {
      const source = await getSource(kind)
      if (name !== undefined) requireKey('name', name)
      requireOneOf('period', period, name === undefined ? ['hour'] : historyPeriods)
      return (await source.history?.({ name, period })) ?? []
    },
    async find(id) {
      requireKey('id', id)
      const failures: FindResult['failures'][number][] = []
      const tags = parseTag(id)
      const tagged: TaggedWork[] = []
      const lookups = kinds.map(async (kind) => {
        let entries: readonly WorkEntry[] = []
        try {
          const source = await getSource(kind)
          entries = await source.find(id)
          if (tags && source.findTagged) tagged.push(...(await source.findTagged(tags)))
        } catch (error) {
          failures.push({ kind, ...commandFailure(error).error })
        }
        return entries
      })
      return { entries: (await Promise.all(lookups)).flat(), failures, ...(tags && { tagged }) }
    },
    async show(kind, name, id, revision) {
      const source = await getSource(kind)
      requireKey('name', name)
      requireKey('id', id)
      if (revision !== undefined) requireKey('revision', revision)
      return source.show(name, id, revision)
    },
    async act(request, user) {
      // Its `signal` is not an AbortSignal.
      requireObject('the action', request && { ...request, signal: undefined })
      const { kind, name, action } = request
      const source = await getSource(kind)
      requireKey('name', name)
      requireOneOf('action', action, actions)
      const target = validateTarget(source, request)
      const { ids, filter, signal, reason } = target
      // Viewers read the log, so it never has the input itself.
      const detail =
        target.input === undefined
          ? (signal?.name ?? reason ?? target.step)
          : 'with an edited input'
      const finish = await log.begin({ user, action, kind, name, ids, filter, detail })
      const result = await source.act(name, action, target).catch(async (error: unknown) => {
        await finish(
          toLogResult({ applied: 0, skipped: 0, failure: commandFailure(error).error }, target),
        )
        throw error
      })
      await finish(toLogResult(result, target))
      return result
    },
  }
}

function toLogResult(
  { applied, requested, skipped, failure }: WorkActResult,
  { input }: WorkTarget,
): ActionResult {
  if (failure === undefined && applied === 0) return { outcome: 'not-applied', applied, skipped }
  if (failure === undefined)
    return { outcome: requested === applied ? 'requested' : 'applied', applied, skipped }
  const outcome = applied > 0 ? 'partly-applied' : failure.outcome
  // Viewers read the log, and an error can name the members of the input.
  const mayQuote = input !== undefined && failure.outcome === 'invalid'
  return { outcome, applied, skipped, error: mayQuote ? 'it was refused' : failure.message }
}

/** Returns only the known fields, because the request comes from a browser and its filter is logged. */
function validateTarget(source: WorkSource, request: ActRequest): WorkTarget {
  const { kind, action, ids, filter, after, signal, reason, input, dueAtMs, priority } = request
  if (input !== undefined && (action !== 'run-again' || ids?.length !== 1))
    throw new InvalidArgumentError('the action has an input; expected run-again and one id')
  const needsReason = action === 'roll-back' || action === 'force'
  if (needsReason) requireText('reason', reason as string, 500)
  if (ids !== undefined && filter !== undefined)
    throw new InvalidArgumentError('the action has ids and a filter; expected one of them')
  if (ids !== undefined) requireList('ids', ids, 1_000)
  for (const id of ids ?? []) requireKey('id', id)
  const { revisions, digests } = request
  if (revisions !== undefined) requireKeys('revisions', revisions, 1_000)
  if (revisions !== undefined && revisions.length !== ids?.length)
    throw new InvalidArgumentError('revisions do not match the ids; expected one for each')
  if (digests !== undefined) requireKeys('digests', digests, digestsMax)
  if (filter !== undefined) requireFilter(kind, source, filter)
  if (filter?.status === anyStatus)
    throw new InvalidArgumentError('the action is on all statuses; expected one status')
  const { countMax, step } = request
  if (step !== undefined) requireKey('step', step)
  if (countMax !== undefined) requireInteger('countMax', countMax, 1, Number.MAX_SAFE_INTEGER)
  if (after !== undefined) requireText('after', after, cursorLengthMax)
  if (action === 'signal') requireKey('name of the signal', signal?.name as string)
  return {
    ids,
    revisions,
    digests,
    after,
    countMax,
    input,
    step,
    reason: needsReason ? reason : undefined,
    filter: filter && {
      status: filter.status,
      fromMs: filter.fromMs,
      toMs: filter.toMs,
      text: filter.text,
      tags: filter.tags,
      group: filter.group,
      input: filter.input,
      error: filter.error,
      isExhaustive: filter.isExhaustive,
    },
    ...(action === 'reschedule' && { dueAtMs, priority }),
    signal: action === 'signal' ? signal : undefined,
  }
}

function requireFilter(kind: WorkKind, source: WorkSource, filter: WorkFilter): void {
  requireObject('filter', filter)
  const { status, fromMs, toMs, text, tags, group, input, error } = filter
  const statuses = source.statuses.map((item) => item.status)
  requireOneOf('status', status, source.isSearchable ? [...statuses, anyStatus] : statuses)
  if (fromMs !== undefined) requireInteger('fromMs', fromMs, 0, Number.MAX_SAFE_INTEGER)
  if (toMs !== undefined) requireInteger('toMs', toMs, 0, Number.MAX_SAFE_INTEGER)
  // The limit allows for a `*` at each end.
  if (text !== undefined) requireKey('text', text, textLengthMax + 2)
  if (error !== undefined) requireKey('error', error, patternLengthMax)
  if (group !== undefined) requireKey('group', group)
  if (input !== undefined) requireKey('input', input)
  if ((group ?? input) !== undefined && !source.isSearchable)
    throw new InvalidArgumentError(
      `the kind ${kind} has no filter by group or input; expected job or workflow`,
    )
  if (tags === undefined) return
  if (kind !== 'job' && kind !== 'workflow' && kind !== 'saga')
    throw new InvalidArgumentError(`the kind ${kind} has no tags; expected job, workflow or saga`)
  requireTags('tags', tags)
  if (Object.keys(tags).length === 0)
    throw new InvalidArgumentError('tags is empty; expected at least one pair')
}

function requireKeys(subject: string, values: readonly string[], countMax: number): void {
  requireList(subject, values, countMax)
  for (const value of values) requireKey(`one of the ${subject}`, value)
}

function requireKey(subject: string, value: string, lengthMax = textLengthMax): void {
  requireText(subject, value, lengthMax)
  if (value.includes('\0')) throw new InvalidArgumentError(`${subject} has U+0000; expected text`)
}
