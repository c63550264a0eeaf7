/**
 * The callee of a remote branch. It validates its definition, and runs each request within its deadline.
 */

import { errorFields, errorMessage } from '../../../core/errors/describe-error.ts'
import {
  DeadlineExceededError,
  InvalidArgumentError,
  isHoldfastError,
  isRefusal,
  OutcomeUnknownError,
  SchemaMismatchError,
} from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireHandler,
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { requireCompensationName } from '../../../core/options/compensation-name.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { isolations } from '../../../core/ports/transaction.ts'
import type {
  BranchProtocol,
  BranchResponse,
} from '../../../core/primitives/remote-branch/types.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { requireSynchronous } from '../../../core/runtime/sqlite/synchronous-work.ts'
import { isShardView, shardAccess } from '../../../core/sql/join/shard-access.ts'
import type { AsJson } from '../../../core/values/codec.ts'
import { requireSchema } from '../../../core/values/schema.ts'
import { httpEndpoint } from '../remote/endpoint.ts'
import type { BranchCall } from '../remote/wire.ts'
import { undecided } from '../steps/step-context.ts'
import { toIdempotencyKey } from '../steps/step-ids.ts'
import { type BranchInput, readInput } from './accepted-input.ts'
import { barrierExecutor } from './barrier.ts'
import { batchExecutor, isBatchDatabase } from './batches.ts'
import { isSynchronous } from './marker-databases.ts'
import { isFirstPhase, isRejectedInput, requireCall, type Serve, serveHttp } from './requests.ts'
import { refusedResponse } from './responses.ts'
import type { AnyOptions, BatchBranchOptions, BranchOptions, LocalBranch } from './types.ts'
import { xaExecutor } from './xa.ts'

const dayMs = 86_400_000
const names = optionNames<AnyOptions>(
  {
    database: true,
    shardKey: true,
    input: true,
    try: true,
    confirm: true,
    cancel: true,
    run: true,
    compensate: true,
    ifNotApplied: true,
    prepare: true,
    isolation: true,
    timeoutMs: true,
    retainMs: true,
    appliedRetainMs: true,
  },
  { schema: 'input', action: 'run', undo: 'compensate' },
)
const handlerNames = [
  'try',
  'confirm',
  'cancel',
  'run',
  'compensate',
  'prepare',
  'ifNotApplied',
] as const
/** The handlers that go together, in the order of `handlerNames`. */
const handlerSets = [
  'try,confirm,cancel',
  'try,confirm,cancel,ifNotApplied',
  'run',
  'run,ifNotApplied',
  'run,compensate',
  'run,compensate,ifNotApplied',
  'prepare',
]

/** Callers send what the schema takes, and handlers get its output. */
interface Accepting<Sent> {
  readonly input?: {
    readonly '~standard': {
      readonly version: 1
      readonly types?: { readonly input: Sent } | undefined
    }
  }
}

/** The compiler shows this text where a handler uses `tx`. */
type UntypedTx = 'tx has no type after a type argument: write branch(…) and try(input: Input, …)'

type UntypedBranchOptions<Input> = Omit<BranchOptions<Input, unknown, UntypedTx>, 'database'> &
  Pick<BranchOptions<Input, unknown, unknown>, 'database'>

/**
 * Defines this service's part of a TCC, saga, message or two-phase commit that another service coordinates. Each handler
 * runs in a database transaction and takes effect once, although requests arrive late, twice or out of order.
 *
 * @example
 * import { postgres } from 'holdfast/drivers/postgres'
 *
 * const charge = branch(node, 'charge', {
 *   database: postgres(pool),
 *   async prepare(cents: number, { tx }) {
 *     await tx.query('UPDATE account SET cents = cents - $1 WHERE id = 1', [cents])
 *   },
 * })
 */
export function branch<Input, Result, Tx, Sent = Input>(
  node: HoldfastNode,
  name: string,
  options: BranchOptions<Input, Result, Tx> & Accepting<Sent>,
): LocalBranch<Sent, AsJson<Result>>
/** Defines a branch on a `sqliteDatabase`, whose handlers return statements. */
export function branch<Input, Sent = Input>(
  node: HoldfastNode,
  name: string,
  options: BatchBranchOptions<Input> & Accepting<Sent>,
): LocalBranch<Sent, undefined>
/** With only the input's type. TypeScript then infers no other, so annotate the input of a handler if it uses `tx`. */
export function branch<Input, Sent = Input>(
  node: HoldfastNode,
  name: string,
  options: UntypedBranchOptions<Input> & Accepting<Sent>,
): LocalBranch<Sent, unknown>
/** Repeats the first signature, because the compiler may report mistakes only against the last. */
export function branch<Input, Result, Tx, Sent = Input>(
  node: HoldfastNode,
  name: string,
  options: BranchOptions<Input, Result, Tx> & Accepting<Sent>,
): LocalBranch<Sent, AsJson<Result>>
export function branch(node: HoldfastNode, name: string, definition: object): LocalBranch {
  const options = definition as AnyOptions
  requireNode(node)
  requireText('name of the branch', name, 99)
  const subject = `branch "${name}"`
  requireObject(`options of ${subject}`, options, ['database'])
  if (options.run !== undefined) requireCompensationName(subject, options, names)
  checkOptionNames(node, subject, options, names)
  const {
    database,
    isolation,
    timeoutMs = 30_000,
    retainMs = 30 * dayMs,
    appliedRetainMs = retainMs,
  } = options
  requireDatabase(subject, options)
  const given = handlerNames.filter((handler) => options[handler] !== undefined)
  if (!handlerSets.includes(given.join())) {
    throw new InvalidArgumentError(
      `${subject} has the handlers { ${given.join(', ')} }; expected { try, confirm, cancel }, { run, compensate }, { run } or { prepare }`,
    )
  }
  for (const handler of given) {
    requireHandler(`${handler} of ${subject}`, options[handler])
    if (isSynchronous(options) && !isBatchDatabase(database) && handler !== 'prepare')
      requireSynchronous(options[handler] as object)
  }
  requireSchema(`input of ${subject}`, options.input)
  if (isolation !== undefined) requireOneOf(`isolation of ${subject}`, isolation, isolations)
  if (isolation !== undefined && options.prepare !== undefined) {
    throw new InvalidArgumentError(
      `${subject} has prepare and isolation; set the level on its connections`,
    )
  }
  requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, dayMs)
  requireInteger(`retainMs of ${subject}`, retainMs, 1_000, 36_500 * dayMs)
  requireInteger(`appliedRetainMs of ${subject}`, appliedRetainMs, 1_000, 36_500 * dayMs)
  return node.part('branch', name, options, () =>
    createBranch(node, name, options, timeoutMs, retainMs),
  )
}

function requireDatabase(subject: string, { database, shardKey, prepare }: AnyOptions): void {
  const invalid = (found: string, expected: string) =>
    new InvalidArgumentError(`database of ${subject} is ${found}; expected ${expected}`)
  const isSharded = shardAccess.has(database)
  if (prepare !== undefined && (isSharded || isShardView(database)))
    throw invalid('sharded', 'one database for prepare, or the handlers try, confirm and cancel')
  if (isSharded) {
    requireFunction(`shardKey of ${subject}`, shardKey)
    return
  }
  if (isShardView(database))
    throw invalid('a pool or a key of shards', 'what shards() returns, with the option shardKey')
  if (shardKey !== undefined)
    throw invalid('not sharded', 'what shards() returns, because it has a shardKey')
  if (typeof database?.session === 'function' || isBatchDatabase(database)) return
  throw invalid(
    shownValue(database),
    'postgres(pool), mysql(pool), mariadb(pool), sqlite(connection), ormDatabase(orm) or shards(…)',
  )
}

function idempotencyKeyOf(id: string, { operation }: BranchCall): string {
  if (operation === 'compensate') return toIdempotencyKey(id, 'undo')
  return operation === 'confirm' || operation === 'cancel' ? toIdempotencyKey(id, operation) : id
}

function createExecutor(
  node: HoldfastNode,
  name: string,
  options: AnyOptions,
  retainMs: number,
  stopped: AbortSignal,
) {
  if (options.prepare) return xaExecutor(node, name, options, retainMs, stopped)
  if (isBatchDatabase(options.database))
    return batchExecutor(node, name, options as never, retainMs)
  return barrierExecutor(node, name, options, retainMs)
}

function createBranch(
  node: HoldfastNode,
  name: string,
  options: AnyOptions,
  limitMs: number,
  retainMs: number,
): LocalBranch & Part {
  const { observer } = node
  const { timers } = node.runtime
  const subject = `branch "${name}"`
  const calls = trackCalls(node, subject)
  const deadlines = new Set<AbortController>()
  const {
    running,
    stopping,
    signal: stopped,
  } = createLifecycle(subject, {
    drain: calls.drain,
    close(reason) {
      for (const deadline of deadlines) deadline.abort(reason)
    },
  })
  const executor = createExecutor(node, name, options, retainMs, stopped)
  const protocols: BranchProtocol[] = options.run ? ['saga', 'msg'] : [options.try ? 'tcc' : 'xa']
  const start = openOnce(() => executor.start().then(() => true))

  async function execute(call: BranchCall, ownUrl: string | undefined): Promise<BranchResponse> {
    const { gid, branchId, operation } = call
    // A second phase must succeed in the end, so it continues when its caller gives up.
    const timeoutMs = isFirstPhase(call) ? Math.min(limitMs, call.timeoutMs) : limitMs
    const deadline = new AbortController()
    const timer = timers.schedule(timeoutMs, () =>
      deadline.abort(new DeadlineExceededError('unknown', `${subject} took over ${timeoutMs} ms`)),
    )
    const id = `${gid}/${branchId}`
    const context = {
      id,
      idempotencyKey: idempotencyKeyOf(id, call),
      gid,
      branchId,
      signal: deadline.signal,
    }
    if (isFirstPhase(call) && !options.run) Object.assign(context, { [undecided]: true })
    let input: BranchInput | undefined
    deadlines.add(deadline)
    try {
      const isStored = isFirstPhase(call) && (call.protocol === 'tcc' || call.protocol === 'saga')
      input = await readInput(options.input, call.input, `input of ${subject}`, isStored)
      if (start.current === undefined)
        await limitCall(
          node.runtime,
          { subject, signal: deadline.signal, outcome: 'not-applied' },
          start,
        )
      return await executor.execute({
        call: { ...call, timeoutMs },
        context,
        ownUrl,
        input,
      })
    } catch (cause) {
      const isOutOfOrder =
        isHoldfastError(cause) && cause.details.id === context.id && 'state' in cause.details
      if (isRefusal(cause)) return refusedResponse(cause, false)
      if (isOutOfOrder) return { status: 'refused', reason: cause.message }
      observer.event('branchRequestFailed', {
        name,
        operation,
        id: call.id || context.id,
        ...errorFields(cause),
      })
      if (cause === input?.mismatch && cause instanceof SchemaMismatchError) throw cause
      throw new OutcomeUnknownError(`${operation} of ${subject} failed: ${errorMessage(cause)}`, {
        cause,
      })
    } finally {
      timer.cancel()
      deadlines.delete(deadline)
    }
  }

  const serve: Serve = async (call, trace, ownUrl) => {
    requireCall(call, protocols)
    stopping.throwIfAborted()
    const span = { ...trace, attributes: { 'holdfast.branch.gid': call.gid } }
    return calls.run(() =>
      observer.span(`${name} ${call.operation}`, span, () => execute(call, ownUrl)),
    )
  }

  return {
    ...running,
    ...httpEndpoint((request) => serveHttp(subject, serve, request)),
    name,
    start: async () => void (await start()),
    rpc: (call) =>
      serve(call).catch((error: unknown) => {
        if (isRejectedInput(call, error)) return { status: 'refused', reason: errorMessage(error) }
        throw error
      }),
  }
}
