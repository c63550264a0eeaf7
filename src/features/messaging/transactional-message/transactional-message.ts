/**
 * Transactional messages, also known as half messages with a check-back. The message is stored invisibly before the local work
 * begins, and is sent if and only if that commits, even across a crash. The evidence is a commit marker in the SQL
 * transaction, or the result of a `checkBack` function.
 *
 * Delivery is at least once and unordered. An outbox preserves order and needs fewer writes, but keeps the payloads in the
 * user's database.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireHandler,
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Page, Part } from '../../../core/ports/node.ts'
import { publishOpenDecisions } from '../../../core/primitives/decision/attention/gauges.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import { requireDueTimes } from '../../../core/primitives/decision/decision-runner.ts'
import {
  createRunnerDrain,
  decisionRunnerOf,
} from '../../../core/primitives/decision/node-runner.ts'
import { requireIds } from '../../../core/primitives/decision/parked-decisions.ts'
import { isRemoteBranch } from '../../../core/primitives/remote-branch/require-remote.ts'
import type { RemoteBranch } from '../../../core/primitives/remote-branch/types.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { listDeadLetters } from '../dispatch/dead-letter-page.ts'
import { requireOpenSender } from '../dispatch/open-sender.ts'
import { addressOf, type Destination, type SentLater } from '../outbox/destination.ts'
import { remoteDestination } from '../outbox/remote-destination.ts'
import {
  checkDeferredSendOptions,
  mayBeCancelled,
  prepareMessage,
} from '../outbox/stored-message.ts'
import type { SendOptions } from '../queue/queue.ts'
import type { EntryOptions } from '../topic/topic-sender.ts'
import { requireKeyName } from '../webhook/destination-url.ts'
import {
  checkBackKind,
  type HalfSender,
  type SenderContext,
  watchedHalfMessages,
} from './check-back.ts'
import {
  type CheckBackAnswer,
  type CheckBackRequest,
  type CheckBackSettings,
  type CheckedWork,
  createFunctionSender,
} from './function-sender.ts'
import { createMarkerSender, type HalfMessage } from './marker-sender.ts'
import {
  functionPrefix,
  listParkedMessages,
  markerPrefix,
  type ParkedMessage,
  redriveMessages,
  resolveMessage,
} from './parked-messages.ts'

export type { CheckBackAnswer, CheckBackRequest, CheckedWork, HalfMessage, ParkedMessage }

export interface TransactionalMessageOptions<Payload, Options extends EntryOptions = SendOptions> {
  /** A queue or a topic of the same node, or a `remoteBranch`. */
  readonly to: Destination<Payload, Options> | RemoteBranch<Payload>
  /**
   * How long the work may take. After that, any process checks the outcome in your database, and a transaction that has
   * not called `commit` is rejected. 1_000 to 86_400_000.
   * @defaultValue 60_000
   */
  readonly timeoutMs?: number
}

export interface CheckedMessageOptions<Payload, Options extends EntryOptions = SendOptions> {
  /** A queue or a topic of the same node, or a `remoteBranch`. */
  readonly to: Destination<Payload, Options> | RemoteBranch<Payload>
  /**
   * Looks up in your store whether the work of a message took effect. Any process may call it, after the sender crashed or
   * its work threw. A call that throws, takes too long or returns anything else counts as `unknown`.
   */
  readonly checkBack: (
    request: CheckBackRequest<Payload>,
  ) => CheckBackAnswer | PromiseLike<CheckBackAnswer>
  /**
   * After this many checks without a decision, the message is parked. 1 to 10_000.
   * @defaultValue 15
   */
  readonly checksMax?: number
  /**
   * The time between two checks of a message. 10 to 86_400_000.
   * @defaultValue 60_000
   */
  readonly checkIntervalMs?: number
  /**
   * How long the work may take before its signal aborts, and the time from the sender's last heartbeat to the first check.
   * A check may take as long, but at most 30 seconds. Keep it above the time for which a write to your store can be under
   * way. 1_000 to 86_400_000.
   * @defaultValue 60_000
   */
  readonly timeoutMs?: number
}

export interface TransactionalMessage<Payload, Options extends EntryOptions = SendOptions> {
  /**
   * Stores a half message, calls `work`, and sends the message if `work` committed a transaction with
   * `message.commit(tx)`. An error or a refusal from `work` is thrown; if the transaction may have committed, its outcome is
   * `unknown`. A repeated call with the same `id` runs `work` again, and the destination deduplicates the message.
   */
  send(
    payload: Payload,
    work: (message: HalfMessage) => unknown,
    options: SentLater<Options> & { readonly id: string },
  ): Promise<void>
  /** Lists parked messages: those that the destination rejected permanently, and those that no check could decide. */
  deadLetters(page?: Page): AsyncIterable<ParkedMessage>
  /**
   * Sends rejected messages again, and checks undecided ones again.
   * @returns how many were moved.
   */
  redrive(ids: readonly string[] | 'all'): Promise<number>
  /**
   * Decides an undecided message by hand. After `commit`, a started process sends it. A message with a commit marker must
   * be parked.
   * @returns `false` if there is no such message, or it is already decided.
   */
  resolve(id: string, decision: 'commit' | 'rollback'): Promise<boolean>
}

/** A sender of transactional messages with a `checkBack` function. */
export interface CheckedMessage<Payload, Options extends EntryOptions = SendOptions>
  extends Omit<TransactionalMessage<Payload, Options>, 'send'> {
  /**
   * Stores a half message and calls `work`. If that returns, the message is sent. A refusal drops it, and is thrown. Any
   * other error is thrown with the outcome `unknown`, and `checkBack` decides.
   */
  send(
    payload: Payload,
    work: (message: CheckedWork) => unknown,
    options: SentLater<Options> & { readonly id: string },
  ): Promise<void>
}

const definitionNames = optionNames<CheckedMessageOptions<unknown>>(
  { to: true, timeoutMs: true, checkBack: true, checksMax: true, checkIntervalMs: true },
  { queue: 'to', topic: 'to', checkLocalTransaction: 'checkBack', checker: 'checkBack' },
)

/**
 * Defines a sender of transactional messages whose check-back is a function of yours, for stores without SQL.
 *
 * The message is stored before your work begins, and is delivered at least once if that returns. After a crash or an error,
 * `checkBack` decides. A message that stays undecided is parked. There is no order.
 *
 * @example
 * const paid = transactionalMessage(node, 'order-paid', {
 *   to: queue<{ sku: string }>(node, 'orders'),
 *   checkBack: async ({ id }) => ((await fetch(`https://pay.example/${id}`)).ok ? 'commit' : 'unknown'),
 * })
 * await paid.send(order, ({ signal }) => fetch(`https://pay.example/${order.id}`, { method: 'PUT', signal }), {
 *   id: order.id,
 * })
 */
export function transactionalMessage<Payload, Options extends EntryOptions = SendOptions>(
  node: HoldfastNode,
  name: string,
  options: CheckedMessageOptions<Payload, Options>,
): CheckedMessage<Payload, Options>
/**
 * Defines a sender of transactional messages (half messages with a check-back).
 *
 * The message is stored before your transaction begins, and is delivered at least once if and only if that commits. There
 * is no order. Prefer `outbox`, unless your database should not hold the payloads.
 *
 * @example
 * const paid = transactionalMessage(node, 'order-paid', { to: queue<{ sku: string }>(node, 'orders') })
 * await paid.send(order, async (message) => {
 *   await tx.query('UPDATE orders SET paid = true WHERE id = $1', [order.id])
 *   await message.commit(tx)
 *   await tx.query('COMMIT')
 * }, { id: order.id })
 */
export function transactionalMessage<Payload, Options extends EntryOptions = SendOptions>(
  node: HoldfastNode,
  name: string,
  options: TransactionalMessageOptions<Payload, Options>,
): TransactionalMessage<Payload, Options>
export function transactionalMessage(
  node: HoldfastNode,
  name: string,
  options: TransactionalMessageOptions<unknown> & Partial<CheckedMessageOptions<unknown>>,
): CheckedMessage<unknown> | TransactionalMessage<unknown> {
  requireNode(node)
  requireKeyName('name of the transactional message', name)
  requireObject(`options of the transactional message "${name}"`, options, ['to'])
  checkOptionNames(node, `transactional message "${name}"`, options, definitionNames)
  const { to, timeoutMs = 60_000 } = options
  if (!isRemoteBranch(to)) addressOf(node, to)
  requireInteger(`timeoutMs of "${name}"`, timeoutMs, 1_000, 86_400_000)
  const settings = checkBackSettings(name, options)
  return node.part('transactional-message', name, options, () =>
    createSender(node, name, { to, timeoutMs }, settings),
  )
}

function checkBackSettings(
  name: string,
  options: Partial<CheckedMessageOptions<unknown>>,
): CheckBackSettings | undefined {
  const { checkBack, checksMax = 15, checkIntervalMs = 60_000 } = options
  if (checkBack === undefined) {
    if (options.checksMax === undefined && options.checkIntervalMs === undefined) return undefined
    throw new InvalidArgumentError(`checksMax and checkIntervalMs of "${name}" need a checkBack`)
  }
  requireHandler(`checkBack of "${name}"`, checkBack)
  requireInteger(`checksMax of "${name}"`, checksMax, 1, 10_000)
  requireInteger(`checkIntervalMs of "${name}"`, checkIntervalMs, 10, 86_400_000)
  return { checkBack, checksMax, checkIntervalMs }
}

/** A short retention is enough, because the key of a half message is never reused. */
const retainMs = 60_000
const noMarkerReason =
  'its commit marker is in the table holdfast_half_message of a database that no running process checks'
const noFunctionReason = 'it was sent with a checkBack function, which no running process defines'

function createSender(
  node: HoldfastNode,
  name: string,
  { to: given, timeoutMs }: Required<TransactionalMessageOptions<unknown>>,
  settings: CheckBackSettings | undefined,
): TransactionalMessage<unknown> & Part {
  const { runtime } = node
  const subject = `transactional message "${name}"`
  const isRemote = isRemoteBranch(given)
  // A message keeps the gid of its own kind if a deploy adds or removes `checkBack`.
  const remotes = (['transactional-message', 'checked-message'] as const).flatMap((kind) =>
    isRemote ? remoteDestination(node, kind, name, given) : [],
  )
  const [markedTo = given as Destination<unknown>, checkedTo = markedTo] = remotes
  const to = settings ? checkedTo : markedTo
  const lifecycle = createLifecycle(subject, { close })
  const shared = decisionRunnerOf(node)
  const { quiesce, drain } = createRunnerDrain()
  const open = openOnce(openNow)

  async function openNow(): Promise<{ context: SenderContext; halves: HalfSender }> {
    const runner = await shared.runner()
    const stored = decisions(runtime, await node.port('records'), { retainMs })
    const prefix = settings ? functionPrefix(name) : markerPrefix(name)
    const context = { node, name, prefix, to, isRemote, timeoutMs, runner, stored, shared }
    const halves = settings
      ? createFunctionSender(context, settings)
      : await createMarkerSender(context, lifecycle.signal)
    const marked = { ...context, to: markedTo }
    const checked = { ...context, to: checkedTo }
    runner.add(
      checkBackKind(marked, markerPrefix(name), settings ? undefined : halves, noMarkerReason),
    )
    runner.add(
      checkBackKind(checked, functionPrefix(name), settings ? halves : undefined, noFunctionReason),
    )
    return { context, halves }
  }

  async function close(reason: Error, drainMs: number): Promise<void> {
    const opened = await open.settled()
    const abortRequests = (): void => {
      for (const remote of remotes) remote.abort(reason)
    }
    // The requests of `send` go on while the node admits calls.
    onAbort(shared.signal, abortRequests)
    const runner = opened?.context.runner
    let isDrained = false
    const draining = drain(runner).then(() => {
      isDrained = true
    })
    await settledWithin(runtime.timers, drainMs, draining)
    if (!isDrained) abortRequests()
  }

  return {
    async send(payload, work, options) {
      // A generator would return at once, and commit a message whose work has not run.
      requireHandler('work', work)
      requireObject('options', options, ['id'])
      const { id } = options
      requireText('id', id, 200)
      checkDeferredSendOptions(node, `send() of ${subject}`, to, options)
      const { text: message, checking } = prepareMessage(node, to, { id, payload, options })
      if (checking !== undefined) await checking
      requireOpenSender(node, 'transactional-message', name, lifecycle.signal)
      const atMs = Math.round(runtime.clock.wallMs())
      await shared.admit(async () => {
        const { halves } = await open()
        const followsCancel = await mayBeCancelled(node, to, id)
        const state = { id, message, atMs, failures: 0, ...(followsCancel && { followsCancel }) }
        await halves.send(state, work as (message: unknown) => unknown)
      })
    },
    deadLetters: (page) =>
      listDeadLetters(node, page, async function* () {
        yield* listParkedMessages((await open()).context, page)
      }),
    async redrive(ids) {
      requireIds(ids)
      return redriveMessages((await open()).context, ids)
    },
    async resolve(id, decision) {
      requireText('id', id, 200)
      requireOneOf('decision', decision, ['commit', 'rollback'])
      return resolveMessage((await open()).context, id, decision)
    },
    role: 'worker',
    ...lifecycle.running,
    quiesce,
    async start() {
      requireDueTimes(await node.port('records'), `transactional messages ("${name}")`)
      const { context } = await open()
      context.runner.start()
      publishOpenDecisions(node, 'messages', watchedHalfMessages)
    },
  }
}
