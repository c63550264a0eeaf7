/**
 * The callee of a remote branch. It validates requests, applies their deadlines, and maps outcomes to DTM's status codes.
 */

import { errorFields, errorMessage } from '../../errors/describe-error.ts'
import {
  DeadlineExceededError,
  InvalidArgumentError,
  isHoldfastError,
  isRefusal,
  OutcomeUnknownError,
  SchemaMismatchError,
} from '../../errors.ts'
import type { SpanOptions } from '../../observability/observer.ts'
import {
  requireFunction,
  requireHandler,
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireText,
  shownValue,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import { requireCompensationName } from '../../ports/options/compensation-name.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { parseWith, requireSchema } from '../../ports/schema.ts'
import { isolations } from '../../ports/transaction.ts'
import type { AsJson } from '../../ports/values/codec.ts'
import { isShardView, shardAccess } from '../../primitives/join/shard-access.ts'
import { branchOperations } from '../../primitives/remote-branch/require-remote.ts'
import type { BranchProtocol, BranchResponse } from '../../primitives/remote-branch/types.ts'
import { limitCall } from '../../runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { requireSynchronous } from '../../runtime/sqlite/synchronous-work.ts'
import { problem, problemOf } from '../../services/http/problem.ts'
import { type EndpointRequest, type EndpointResponse, httpEndpoint } from '../remote/endpoint.ts'
import { type BranchCall, idHeader, parseHttpUrl, timeoutHeader } from '../remote/wire.ts'
import { undecided } from '../steps/step-context.ts'
import { barrierExecutor } from './barrier.ts'
import { batchExecutor, isBatchDatabase } from './batches.ts'
import { isSynchronous } from './marker-databases.ts'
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

/** Callers send what the schema takes, and handlers get its output. */
interface Accepting<Sent> {
  readonly input?: {
    readonly '~standard': {
      readonly version: 1
      readonly types?: { readonly input: Sent } | undefined
    }
  }
}

type Serve = (call: BranchCall, trace?: SpanOptions, ownUrl?: string) => Promise<BranchResponse>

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
  if (!/^(prepare|(try,confirm,cancel|run(,compensate)?)(,ifNotApplied)?)$/.test(given.join())) {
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

function createBranch(
  node: HoldfastNode,
  name: string,
  options: AnyOptions,
  limitMs: number,
  retainMs: number,
): LocalBranch & Part {
  const {
    observer,
    runtime: { timers },
  } = node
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
  const executor = options.prepare
    ? xaExecutor(node, name, options, retainMs, stopped)
    : isBatchDatabase(options.database)
      ? batchExecutor(node, name, options as never, retainMs)
      : barrierExecutor(node, name, options, retainMs)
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
    const context = { id: `${gid}/${branchId}`, gid, branchId, signal: deadline.signal }
    if (isFirstPhase(call) && !options.run) Object.assign(context, { [undecided]: true })
    let mismatch: unknown
    deadlines.add(deadline)
    try {
      const value = await parseWith(options.input, call.input, `input of ${subject}`).catch(
        (error: unknown) => {
          mismatch = error
        },
      )
      const isInputValid = mismatch === undefined
      const input = (): unknown => {
        if (isInputValid) return value
        throw mismatch
      }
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
        isInputValid,
        input,
      })
    } catch (cause) {
      const isOutOfOrder =
        isHoldfastError(cause) && cause.details.id === context.id && 'state' in cause.details
      if (isRefusal(cause) || isOutOfOrder) return { status: 'refused', reason: cause.message }
      observer.event('branchRequestFailed', {
        name,
        operation,
        id: call.id || context.id,
        ...errorFields(cause),
      })
      if (cause === mismatch && cause instanceof SchemaMismatchError) throw cause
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
    ...httpEndpoint((request) => serveHttp(serve, request)),
    name,
    start: async () => void (await start()),
    rpc: (call) =>
      serve(call).catch((error: unknown) => {
        if (isRejectedInput(call, error)) return { status: 'refused', reason: errorMessage(error) }
        throw error
      }),
  }
}

const isFirstPhase = ({ operation }: BranchCall): boolean =>
  operation === 'try' || operation === 'action'

/** No retry can help, so the caller gets a refusal. */
const isRejectedInput = (call: BranchCall, error: unknown): boolean =>
  error instanceof SchemaMismatchError && isFirstPhase(call)

/** DTM's ids are not hex, and have up to 128 characters. */
function requireCall(call: BranchCall, protocols: readonly BranchProtocol[]): void {
  requireObject('the request', call)
  requireOneOf('trans_type', call.protocol, protocols)
  requireOneOf('op', call.operation, branchOperations[call.protocol])
  for (const [name, id] of [
    ['gid', call.gid],
    ['branch_id', call.branchId],
  ]) {
    if (typeof id === 'string' && /^[\w.:-]{1,128}$/.test(id)) continue
    throw new InvalidArgumentError(
      `${name} is ${shownValue(id)}; expected 1 to 128 letters, digits, "_", ".", ":" or "-"`,
    )
  }
  if (!(call.timeoutMs > 0))
    throw new InvalidArgumentError(`${timeoutHeader} is not a positive number`)
  if (call.coordinatorUrl !== undefined) parseHttpUrl('dtm', call.coordinatorUrl)
}

async function serveHttp(
  serve: Serve,
  { query, body, header }: EndpointRequest,
): Promise<EndpointResponse> {
  function parameter(name: string): string | undefined {
    const [value, other] = new Set(query.getAll(name))
    if (other !== undefined)
      throw new InvalidArgumentError(`the parameter ${name} has several values`)
    return value || undefined
  }
  const id = header(idHeader)
  const call = {
    protocol: parameter('trans_type'),
    operation: parameter('op'),
    gid: parameter('gid'),
    branchId: parameter('branch_id'),
    // Unlike `decodeURIComponent`, this never throws.
    id: new URLSearchParams(`id=${id ?? ''}`).get('id')?.slice(0, 400),
    input: body,
    coordinatorUrl: parameter('dtm'),
    timeoutMs: Number(header(timeoutHeader) ?? dayMs),
  } as BranchCall
  const trace = {
    kind: 'server',
    parent: header('traceparent'),
    tracestate: header('tracestate'),
  } as const
  // Holdfast's coordinator knows each branch that Holdfast calls.
  const ownUrl = id === undefined && call.coordinatorUrl ? parameter('phase2_url') : undefined
  try {
    const response = await serve(call, trace, ownUrl)
    if (response.status === 'done') return { status: 200, body: response.result }
    if (response.status === 'ongoing') return { status: 425, body: { dtm_result: 'ONGOING' } }
    return { status: 409, body: { dtm_result: 'FAILURE', message: response.reason } }
  } catch (error) {
    if (error instanceof OutcomeUnknownError)
      return problem(
        500,
        'internal',
        'unknown',
        'the branch failed; its service has logged the cause',
      )
    const response = problemOf(error)
    return isRejectedInput(call, error)
      ? { ...response, body: { ...response.body, dtm_result: 'FAILURE' } }
      : response
  }
}
