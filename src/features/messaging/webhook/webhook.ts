/**
 * Outgoing webhooks: HTTP notifications to third parties, signed according to Standard Webhooks and retried for days.
 *
 * Guaranteed: a stored webhook is retried, across crashes, until the receiver responds with 2xx or `timeoutMs` passes. It
 * never goes to a private address outside `allow`, and never follows a redirect. Not guaranteed: order, or exactly-once
 * delivery, so receivers must deduplicate by `id`. A webhook that is given up waits 30 days for `redrive`.
 */

import { InvalidArgumentError, KeyReusedError } from '../../../core/errors/errors.ts'
import { creationContext } from '../../../core/observability/tracing/propagation.ts'
import {
  requireInteger,
  requireLength,
  requireList,
  requireNode,
  requireObject,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Page, Part } from '../../../core/ports/node.ts'
import { decisions, requireRetention } from '../../../core/primitives/decision/decision.ts'
import {
  type DecisionRunner,
  requireDueTimes,
} from '../../../core/primitives/decision/decision-runner.ts'
import {
  createRunnerDrain,
  decisionRunnerOf,
} from '../../../core/primitives/decision/node-runner.ts'
import {
  listParked,
  type ParkedDecisions,
  redriveParked,
  redriveRequest,
  requireIds,
} from '../../../core/primitives/decision/parked-decisions.ts'
import type { Decision, Decisions } from '../../../core/primitives/decision/types.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { storedCanonicalJson } from '../../../core/values/canonical-json.ts'
import { jsonForOthers } from '../../../core/values/json/encode.ts'
import { parseMaybeAsync, type SchemaOption } from '../../../core/values/schema.ts'
import { requireVersioned } from '../../../core/values/versioned.ts'
import { listDeadLetters } from '../dispatch/dead-letter-page.ts'
import { requireOpenSender } from '../dispatch/open-sender.ts'
import { requireAwaited } from '../queue/payloads.ts'
import { type PerReceiver, parseHeaders } from './credentials.ts'
import { requireAllowed, requireKeyName, requireUrl, requireWebhookId } from './destination-url.ts'
import { ReceiverSlots } from './receiver-slots.ts'
import type { WebhookState } from './schedule.ts'
import { requireSecrets } from './signature.ts'
import { type WebhookEnd, webhookKind } from './worker.ts'

export interface WebhookOptions<Payload, Input = unknown> {
  /** Validates the payload as given to `send`, which takes the schema's input type. It is sent as given, as JSON. */
  readonly schema?: SchemaOption<Payload, Input>
  /**
   * The version of the payload, which receivers find in the body. 1 to 1_000_000.
   * @defaultValue 1
   */
  readonly version?: number
  /**
   * 1 to 10 signing secrets, each `whsec_` and 24 to 64 random bytes in base64. Every secret signs each request. To
   * rotate, add the new one, and remove the old one when all receivers have the new one.
   *
   * A function gives each receiver its own secrets. It is called for each attempt, which fails if it throws or takes over
   * 15 seconds. Its result is never stored.
   */
  readonly secrets: PerReceiver<readonly string[]>
  /** Additional request headers, such as `authorization`, or a function as for `secrets`. They are never stored. */
  readonly headers?: PerReceiver<Readonly<Record<string, string>> | undefined>
  /**
   * The delay before each retry. The webhook is given up after the last. 0 to 100 delays, of at most 25 days in total.
   * @defaultValue 5 seconds, 5 minutes, 30 minutes, then 2, 5, 10, 14 and 20 hours, then daily
   */
  readonly delaysMs?: readonly number[]
  /**
   * How long to keep retrying, counted from `send`. 1_000 to 2_592_000_000 (30 days).
   * @defaultValue 259_200_000 (3 days), or 30 days with `delaysMs`
   */
  readonly timeoutMs?: number
  /**
   * How long a finished webhook is kept for `find` and for deduplication. 1_000 to 604_800_000.
   * @defaultValue 604_800_000 (7 days)
   */
  readonly retainMs?: number
  /**
   * 1 to 100 private addresses that may be reached, also over `http:`, such as `10.0.0.5:8080`.
   * @defaultValue none
   */
  readonly allow?: readonly string[]
}

export interface WebhookView {
  readonly status: 'waiting' | 'delivered' | 'given-up'
  readonly attempts: number
  /** HTTP status of the last answer. */
  readonly answer?: number
}

export interface GivenUpWebhook {
  readonly id: string
  readonly to: string
  readonly reason: string
}

export interface Webhook<Payload> {
  /**
   * Stores the webhook for delivery by a started node. The body is `{ type, version, timestamp, data }`, with the name as
   * `type` and the payload as `data`.
   * @throws {InvalidArgumentError} `to` is not a public `https:` URL, and `allow` does not list it.
   * @throws {KeyReusedError} the id was used with another payload or receiver.
   */
  send(payload: Payload, options: { readonly to: string; readonly id: string }): Promise<void>
  /** Gives the delivery status, or `undefined` if the id is unknown or its `retainMs` has passed. */
  find(id: string): Promise<WebhookView | undefined>
  /** Lists the webhooks that were given up in the last 30 days. */
  deadLetters(page?: Page): AsyncIterable<GivenUpWebhook>
  /**
   * Restarts webhooks that were given up, with a new `timeoutMs`.
   * @returns how many were restarted.
   */
  redrive(ids: readonly string[] | 'all'): Promise<number>
}

const webhookNames = optionNames<WebhookOptions<unknown>>(
  {
    schema: true,
    version: true,
    secrets: true,
    headers: true,
    delaysMs: true,
    timeoutMs: true,
    retainMs: true,
    allow: true,
  },
  { signingSecret: 'secrets', retrySchedule: 'delaysMs' },
)
const sendNames = optionNames<{ to: string; id: string }>(
  { to: true, id: true },
  { url: 'to', eventId: 'id' },
)
const bodyLengthMax = 262_144
const defaultTimeoutMs = 259_200_000
const timeoutMaxMs = 2_592_000_000
/** With their jitter, the delays fit into `timeoutMaxMs`. */
const delaysTotalMaxMs = 2_160_000_000

/**
 * Defines an outgoing webhook: a signed HTTP POST (Standard Webhooks) that is retried for days.
 *
 * Delivery is at least once and unordered. Requests never go to a private address outside `allow`, and redirects are not
 * followed.
 *
 * @example
 * const shipped = webhook<{ sku: string }>(node, 'order-shipped', { secrets: [process.env.WEBHOOK_SECRET ?? ''] })
 * await shipped.send(order, { to: 'https://partner.example/hooks', id: order.id })
 */
export function webhook<Payload = unknown, Input = Payload>(
  node: HoldfastNode,
  name: string,
  options: WebhookOptions<Payload, Input>,
): Webhook<Input> {
  requireNode(node)
  requireKeyName('name of the webhook', name)
  const subject = `webhook "${name}"`
  requireObject(`options of the ${subject}`, options, ['secrets'])
  checkOptionNames(node, subject, options, webhookNames)
  const { secrets, headers, delaysMs, timeoutMs = defaultTimeoutMs, allow } = options
  if (typeof secrets !== 'function') requireSecrets(`secrets of the ${subject}`, secrets)
  if (typeof headers !== 'function') parseHeaders(`headers of the ${subject}`, headers)
  if (delaysMs !== undefined) requireDelays(`delaysMs of the ${subject}`, delaysMs)
  requireInteger(`timeoutMs of the ${subject}`, timeoutMs, 1_000, timeoutMaxMs)
  if (allow !== undefined) requireAllowed(`allow of the ${subject}`, allow)
  requireRetention(`of the ${subject}`, options.retainMs)
  requireVersioned(`the ${subject}`, options)
  return node.part('webhook', name, options, () => createWebhook(node, name, options))
}

function requireDelays(subject: string, delaysMs: readonly number[]): void {
  if (Array.isArray(delaysMs) && delaysMs.length === 0) return
  requireList(subject, delaysMs, 100)
  for (const delayMs of delaysMs)
    requireInteger(`an item of ${subject}`, delayMs, 0, delaysTotalMaxMs)
  const totalMs = delaysMs.reduce((sum, delayMs) => sum + delayMs)
  requireInteger(`the sum of ${subject}`, totalMs, 0, delaysTotalMaxMs)
}

type WebhookDecision = Decision<WebhookState | null, WebhookEnd>

function createWebhook(
  node: HoldfastNode,
  name: string,
  options: WebhookOptions<unknown>,
): Webhook<unknown> & Part {
  const { runtime } = node
  const {
    schema,
    version = 1,
    secrets,
    headers,
    delaysMs,
    timeoutMs = delaysMs ? timeoutMaxMs : defaultTimeoutMs,
    allow = [],
    retainMs,
  } = options
  const prefix = `webhook/${name}/`
  const subject = `webhook "${name}"`
  const lifecycle = createLifecycle(subject, { close })
  const payloadSubject = `payload of ${subject}`
  const sendSubject = `send() of ${subject}`
  const slots: ReceiverSlots = new ReceiverSlots(node, {
    name,
    resume: async (key, epoch) => (await runner.current?.resume(key, epoch)) === true,
  })
  const config = { name, prefix, secrets, headers, delaysMs, timeoutMs, allow, retainMs }
  const kind = webhookKind(node, config, slots)
  const shared = decisionRunnerOf(node)
  const { quiesce, drain } = createRunnerDrain()
  const runner = openOnce(async () => {
    const opened = await shared.runner()
    opened.add(kind)
    return opened
  })

  async function open(): Promise<DecisionRunner> {
    requireOpenSender(node, 'webhook', name, lifecycle.signal)
    return runner()
  }

  async function close(_: Error, drainMs: number): Promise<void> {
    slots.close()
    if (runner.current !== undefined)
      await settledWithin(runtime.timers, drainMs, drain(runner.current))
  }

  /** The receiver does not read it with our schema, so it need not match as JSON. */
  async function encodePayload(payload: unknown): Promise<string> {
    requireAwaited(payloadSubject, payload)
    const [, text] = await Promise.all([
      parseMaybeAsync(schema, payload, payloadSubject),
      new Promise<string | undefined>((resolve) => resolve(jsonForOthers(payloadSubject, payload))),
    ])
    if (text !== undefined) return text
    throw new InvalidArgumentError(`${payloadSubject} is undefined; expected a JSON value`)
  }

  const openDecisions = async (): Promise<Decisions> =>
    decisions(runtime, await node.port('records'))

  async function parkedWebhooks(): Promise<ParkedDecisions<WebhookState>> {
    const store = await openDecisions()
    return {
      stored: store,
      prefix,
      isParked: ({ reason }) => reason !== undefined,
      async find(id) {
        const decision = await store.find<WebhookState | null, WebhookEnd>(prefix + id)
        return decision === undefined ? [] : [decision]
      },
      endOf: (id) => prefix + id,
    }
  }

  return {
    async send(payload, sendOptions) {
      requireObject(`options for the ${subject}`, sendOptions, ['to', 'id'])
      checkOptionNames(node, sendSubject, sendOptions, sendNames)
      const { to, id } = sendOptions
      requireUrl(to, allow)
      requireWebhookId(id)
      const data = await encodePayload(payload)
      requireLength('payload, as JSON', data, bodyLengthMax)
      const nowMs = runtime.clock.wallMs()
      const head = { type: name, version, timestamp: new Date(nowMs).toISOString() }
      const body = `${JSON.stringify(head).slice(0, -1)},"data":${data}}`
      const trace = creationContext(node.observer, name, id)
      const state = { to, body, sinceMs: nowMs, failures: 0, attempts: 0, ...trace }
      const result = await shared.admit(async () => (await open()).open(kind, id, () => state))
      if (result.status === 'found') requireSame(result.decision, { to, data, id })
    },
    async find(id) {
      requireText('id', id, 200)
      const decision = await (await openDecisions()).find<WebhookState | null, WebhookEnd>(
        prefix + id,
      )
      return decision && toView(decision)
    },
    deadLetters: (page) =>
      listDeadLetters(node, page, async function* () {
        for await (const { key, state } of listParked(await parkedWebhooks(), page)) {
          yield { id: key.slice(prefix.length), to: state.to, reason: state.reason ?? '' }
        }
      }),
    async redrive(ids) {
      requireIds(ids)
      return redriveParked(await parkedWebhooks(), ids)
    },
    role: 'worker',
    ...lifecycle.running,
    quiesce,
    async start() {
      requireDueTimes(await node.port('records'), `webhooks ("${name}")`)
      const opened = await open()
      opened.start()
    },
  }
}

function toView({ state, outcome, requests }: WebhookDecision): WebhookView | undefined {
  if (state === null) return undefined
  const { attempts, answer: responseStatus, reason } = state
  const isWaiting = reason === undefined || requests.some(({ id }) => id === redriveRequest)
  const status = outcome ?? (isWaiting ? 'waiting' : 'given-up')
  return { status, attempts, ...(responseStatus === undefined ? {} : { answer: responseStatus }) }
}

/** @throws {KeyReusedError} */
function requireSame(
  { state }: WebhookDecision,
  sent: { to: string; data: string; id: string },
): void {
  if (state?.isDiscarded)
    throw new KeyReusedError(`webhook "${sent.id}" has ended and was discarded; use a new id`)
  const before: { readonly data?: unknown } = state === null ? {} : JSON.parse(state.body)
  const canonical = (data: unknown) => storedCanonicalJson('payload', data)
  if (state?.to === sent.to && canonical(before.data) === canonical(JSON.parse(sent.data))) return
  throw new KeyReusedError(`webhook "${sent.id}" was sent before with another payload or receiver`)
}
