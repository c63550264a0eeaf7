/**
 * The webhook worker. Each webhook is a decision that is attempted when due, rescheduled after a failure, and settled on
 * delivery. `schedule.ts` has the retry policy.
 */
import { childSpanOptions } from '../../observability/tracing/propagation.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { DecisionKind } from '../../primitives/decision/decision-runner.ts'
import { redriveRequest } from '../../primitives/decision/parked-decisions.ts'
import type { Listable, Listing } from '../../primitives/decision/status-index/format.ts'
import type { Ownership } from '../../primitives/decision/types.ts'
import { type DeliveryOptions, deliver } from './delivery.ts'
import { inFlightMax, receivers } from './receivers.ts'
import { type Attempted, redriven, verdictOf, type WebhookState } from './schedule.ts'

export type WebhookEnd = 'delivered' | 'given-up'
export type WebhookKind = DecisionKind<WebhookState, WebhookEnd>
type Own = Ownership<WebhookState, WebhookEnd>

/** How long after a crash another process takes over. */
const ttlMs = 10_000
/** How long a webhook that was given up can be redriven. */
const givenUpMs = 30 * 86_400_000

const historyMax = 12

export function webhookListing({
  state,
  outcome,
}: Listable<WebhookState, WebhookEnd>): Listing & { readonly isStuck?: boolean } {
  const { sinceMs, reason, history } = state
  const atMs = history?.at(-1)?.atMs ?? sinceMs
  if (outcome === 'delivered') return { status: outcome, atMs }
  return reason === undefined
    ? { status: 'waiting', atMs: sinceMs }
    : { status: 'given-up', atMs, isStuck: true }
}

export interface WebhookPlan extends DeliveryOptions {
  readonly name: string
  readonly prefix: string
  readonly timeoutMs: number
  readonly retainMs: number | undefined
}

export function webhookKind(node: HoldfastNode, plan: WebhookPlan): WebhookKind {
  const { runtime, observer } = node
  const { clock, random } = runtime
  const { name, prefix, timeoutMs } = plan
  const places = receivers(clock)

  async function attempt(own: Own, state: WebhookState): Promise<Attempted> {
    const { to, body } = state
    const stopping = new AbortController()
    own.heed(() => {
      if (own.stopped !== undefined) stopping.abort(own.stopped)
    })
    const id = own.key.slice(prefix.length)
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
        const attempted = await deliver(runtime, plan, delivery)
        if ('error' in attempted) set('error.type', 'unanswered')
        else {
          set('http.response.status_code', attempted.status)
          if (attempted.status >= 300) set('error.type', String(attempted.status))
        }
        return attempted
      })
    } finally {
      own.heed(undefined)
    }
  }

  /** Reschedules a webhook that found no free slot, or gives it up if its time limit has passed. */
  async function putOff(own: Own, state: WebhookState, waitMs: number): Promise<void> {
    const reason = 'the receiver has not answered for too long'
    if (clock.wallMs() > state.sinceMs + timeoutMs) return giveUp(own, { ...state, reason }, reason)
    await own.giveUp({ state, answered: own.requests.map(({ id }) => id), dueInMs: waitMs })
  }

  async function giveUp(own: Own, state: WebhookState, reason: string): Promise<void> {
    const id = own.key.slice(prefix.length)
    const answered = own.requests.map((request) => request.id)
    await own.giveUp({ state, answered, dueInMs: givenUpMs })
    const fields = { webhook: name, id, to: new URL(state.to).host, attempt: state.attempts }
    observer.event('webhookGivenUp', { ...fields, error: reason })
    node.emit('webhookGivenUp', { name, id, reason })
  }

  async function conclude(own: Own, before: WebhookState, attempted: Attempted): Promise<void> {
    const options = { nowMs: clock.wallMs(), timeoutMs, spread: random.fraction('webhook-spread') }
    const verdict = verdictOf(before, attempted, options)
    const { kind } = verdict
    const failure = kind === 'delivered' ? {} : { error: verdict.reason }
    const last = { attempt: verdict.state.attempts, atMs: options.nowMs, ...failure }
    const state = {
      ...verdict.state,
      history: [...(before.history ?? []), last].slice(-historyMax),
    }
    const id = own.key.slice(prefix.length)
    const fields = { webhook: name, id, to: new URL(state.to).host, attempt: state.attempts }
    observer.count('webhookAttempts', { webhook: name, end: kind })
    if (verdict.kind === 'delivered') {
      await own.settle('delivered', state)
      observer.event('webhookDelivered', fields)
      return
    }
    const { reason } = verdict
    if (verdict.kind === 'given-up') return giveUp(own, state, reason)
    const answered = own.requests.map((request) => request.id)
    await own.giveUp({ state, answered, dueInMs: verdict.pauseMs })
    observer.event('webhookFailed', { ...fields, error: reason, retryMs: verdict.pauseMs })
  }

  return {
    prefix,
    concurrency: inFlightMax,
    ttlMs,
    retainMs: plan.retainMs,
    accepts: () => true,
    listingOf: webhookListing,
    async work(own) {
      const isRedriven = own.requests.some(({ id }) => id === redriveRequest)
      const state = isRedriven ? redriven(own.state, clock.wallMs()) : own.state
      // It was given up, and its retention has ended without a redrive.
      if (state.reason !== undefined) return void (await own.settle('given-up', state))
      const { host } = new URL(state.to)
      const waitMs = places.enter(host)
      if (waitMs > 0) return putOff(own, state, waitMs)
      const sentAtMs = clock.monotonicMs()
      const attempted = await attempt(own, state)
      const tookMs = clock.monotonicMs() - sentAtMs
      places.left(host, { hasAnswered: 'status' in attempted, tookMs })
      // After a shutdown or a lost ownership, the next owner repeats the attempt.
      if (own.stopped === undefined) await conclude(own, state, attempted)
    },
  }
}
