/**
 * The webhook worker. Each webhook is a decision that is attempted when due, rescheduled after a failure, and settled on
 * delivery. `schedule.ts` has the retry policy.
 */

import { ClosedError } from '../../../core/errors/errors.ts'
import { childSpanOptions } from '../../../core/observability/tracing/propagation.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { DecisionKind } from '../../../core/primitives/decision/decision-runner.ts'
import { redriveRequest } from '../../../core/primitives/decision/parked-decisions.ts'
import type { Listable, Listing } from '../../../core/primitives/decision/status-index/format.ts'
import type { Ownership } from '../../../core/primitives/decision/types.ts'
import { type DeliveryOptions, deliver } from './delivery.ts'
import type { ReceiverSlots } from './receiver-slots.ts'
import {
  type AttemptResult,
  decideNextStep,
  resetForRedrive,
  type WebhookState,
} from './schedule.ts'

export type WebhookEnd = 'delivered' | 'given-up'
export type WebhookKind = DecisionKind<WebhookState, WebhookEnd>
type WebhookOwnership = Ownership<WebhookState, WebhookEnd>

/** How long after a crash another process takes over. */
const ttlMs = 10_000
/** How long a webhook that was given up can be redriven. */
const abandonedRetainMs = 30 * 86_400_000

const historyMax = 12
/** Far above the slots for requests, because a burst passes through on its way back to the store, and must not stop other sends. */
const ownedMax = 4_096
const postponementMinMs = 5_000
const postponementMaxMs = 600_000

/**
 * When any process may take a webhook that waits in line here. It grows with the backlog and the age, because each time costs
 * two writes.
 */
function postponementMs(backlog: number, ageMs: number, spread: number): number {
  const delayMs = Math.max(postponementMinMs + 10 * backlog, 2 * ageMs)
  return Math.ceil(Math.min(postponementMaxMs, delayMs) * (1 - 0.2 * spread))
}

export function webhookListing({
  state,
  outcome,
}: Listable<WebhookState, WebhookEnd>): Listing & { readonly isStuck?: boolean } {
  const { sinceMs, reason, history } = state
  const atMs = history?.at(-1)?.atMs ?? sinceMs
  if (state.isDiscarded) return { status: 'discarded', atMs }
  if (outcome === 'delivered') return { status: outcome, atMs }
  return reason === undefined
    ? { status: 'waiting', atMs: sinceMs }
    : { status: 'given-up', atMs, isStuck: true }
}

export interface WebhookConfig extends DeliveryOptions {
  readonly name: string
  readonly prefix: string
  readonly timeoutMs: number
  readonly delaysMs: readonly number[] | undefined
  readonly retainMs: number | undefined
}

/** Makes the webhook due again later. Its requests count as handled. */
function release(ownership: WebhookOwnership, state: WebhookState, dueInMs: number): Promise<void> {
  return ownership.giveUp({ state, answered: ownership.requests.map(({ id }) => id), dueInMs })
}

export function webhookKind(
  node: HoldfastNode,
  config: WebhookConfig,
  slots: ReceiverSlots,
): WebhookKind {
  const { runtime, observer } = node
  const { clock, random } = runtime
  const { name, prefix, timeoutMs, delaysMs } = config
  const postponed = new WeakSet<WebhookOwnership>()
  const idOf = ({ key }: WebhookOwnership): string => key.slice(prefix.length)

  async function attempt(ownership: WebhookOwnership, state: WebhookState): Promise<AttemptResult> {
    const { to, body } = state
    const stopping = new AbortController()
    ownership.heed(() => {
      if (ownership.stopped !== undefined) stopping.abort(ownership.stopped)
    })
    const id = idOf(ownership)
    // Not the whole URL: its path is often the receiver's secret.
    const options = childSpanOptions(state, 'client', {
      'http.request.method': 'POST',
      'http.request.resend_count': state.attempts || undefined,
      'server.address': new URL(to).hostname,
      'messaging.message.id': id,
    })
    try {
      return await observer.span(`webhook ${name}`, options, async ({ traceparent, set }) => {
        const delivery = { id, to, body, traceparent, signal: stopping.signal }
        const result = await deliver(runtime, config, delivery)
        if ('error' in result) set('error.type', 'unanswered')
        else {
          set('http.response.status_code', result.status)
          if (result.status >= 300) set('error.type', String(result.status))
        }
        return result
      })
    } finally {
      ownership.heed(undefined)
    }
  }

  /** Releases a webhook that found no free slot, or gives it up if its time limit has passed. */
  async function postpone(
    ownership: WebhookOwnership,
    state: WebhookState,
    backlog: number,
  ): Promise<void> {
    const reason = 'the receiver has not answered for too long'
    const ageMs = clock.wallMs() - state.sinceMs
    if (ageMs > timeoutMs) return abandon(ownership, { ...state, reason }, reason)
    await release(
      ownership,
      state,
      postponementMs(backlog, ageMs, random.fraction('webhook-spread')),
    )
    postponed.add(ownership)
  }

  async function abandon(
    ownership: WebhookOwnership,
    state: WebhookState,
    reason: string,
  ): Promise<void> {
    const id = idOf(ownership)
    await release(ownership, state, abandonedRetainMs)
    const fields = { webhook: name, id, to: new URL(state.to).host, attempt: state.attempts }
    observer.event('webhookGivenUp', { ...fields, error: reason })
    node.emit('webhookGivenUp', { name, id, reason })
  }

  async function recordAttempt(
    ownership: WebhookOwnership,
    before: WebhookState,
    result: AttemptResult,
  ): Promise<void> {
    const options = {
      nowMs: clock.wallMs(),
      timeoutMs,
      delaysMs,
      spread: random.fraction('webhook-spread'),
    }
    const next = decideNextStep(before, result, options)
    const { kind } = next
    const failure = kind === 'delivered' ? {} : { error: next.reason }
    const last = { attempt: next.state.attempts, atMs: options.nowMs, ...failure }
    const state = {
      ...next.state,
      history: [...(before.history ?? []), last].slice(-historyMax),
    }
    const id = idOf(ownership)
    const fields = { webhook: name, id, to: new URL(state.to).host, attempt: state.attempts }
    observer.count('webhookAttempts', { webhook: name, end: kind })
    if (next.kind === 'delivered') {
      await ownership.settle('delivered', state)
      observer.event('webhookDelivered', fields)
      return
    }
    const { reason } = next
    if (next.kind === 'given-up') return abandon(ownership, state, reason)
    await release(ownership, state, next.pauseMs)
    observer.event('webhookFailed', { ...fields, error: reason, retryMs: next.pauseMs })
  }

  return {
    prefix,
    concurrency: ownedMax,
    ttlMs,
    retainMs: config.retainMs,
    opensWhileDraining: true,
    accepts: () => true,
    listingOf: webhookListing,
    async work(ownership) {
      const isRedriven = ownership.requests.some(({ id }) => id === redriveRequest)
      const state = isRedriven ? resetForRedrive(ownership.state, clock.wallMs()) : ownership.state
      const isGivenUp = state.reason !== undefined
      if (isGivenUp) {
        // A `run-now` that raced with the last attempt must not end the retention.
        if (ownership.requests.length > 0) await release(ownership, state, abandonedRetainMs)
        else await ownership.settle('given-up', state)
        return
      }
      const { host } = new URL(state.to)
      const hasSlot = slots.tryAcquire(ownership.key, host, state.body.length)
      if (!hasSlot) return postpone(ownership, state, slots.backlog(host))
      const result = await attempt(ownership, state)
      if ('status' in result) slots.leave(ownership.key, 'answered')
      else slots.leave(ownership.key, result.isUnsent ? 'unsent' : 'unanswered')
      // After a shutdown or a lost ownership, the next owner repeats the attempt.
      if (ownership.stopped === undefined) await recordAttempt(ownership, state, result)
      else if (ownership.stopped instanceof ClosedError)
        await ownership.giveUp({ state: ownership.state, dueInMs: 0 })
    },
    left(ownership) {
      if (postponed.has(ownership)) slots.keepPlace(ownership.key, ownership.epoch)
      else slots.leave(ownership.key)
    },
  }
}
