/** The page's requests to the shop, and the answers that it polls. */
import { type Signal, signal } from '@preact/signals'
import type { InvariantReport } from '../audit/books.ts'
import type { Overview } from '../gateway/back-office.ts'
import type { RefundView } from '../shared/contracts.ts'

/** A failure with what the shop knows of its effect. */
class RequestError extends Error {
  readonly outcome: string

  constructor(message: string, outcome: string, options?: ErrorOptions) {
    super(message, options)
    this.outcome = outcome
  }
}

const newKey = (): string => crypto.getRandomValues(new Uint32Array(4)).join('-')

/** A POST if there is a body. @throws the shop's own message. */
export async function ask<Answer>(path: string, body?: object, key = newKey()): Promise<Answer> {
  const post = body && {
    method: 'POST',
    headers: { 'idempotency-key': key, prefer: 'wait=10' },
    body: body instanceof Blob ? body : JSON.stringify(body),
  }
  const [response, answer] = await fetch(`/api/${path}`, post)
    .then(async (received) => [received, await received.json()] as const)
    .catch((cause: unknown) => {
      throw new RequestError('The shop did not answer', 'unknown', { cause })
    })
  if (response.ok) return answer
  const { message, code, outcome = 'unknown' } = answer.error
  throw new RequestError(`${response.status}: ${message ?? code}`, outcome)
}

/**
 * For a request that must not take effect twice. Its idempotency key is kept until the shop has answered, also over a reload,
 * so that pressing the button again repeats the request and makes no second one.
 */
export async function askOnce<Answer>(path: string, body: object): Promise<Answer> {
  const request = `${path} ${JSON.stringify(body)}`
  const key = sessionStorage.getItem(request) ?? newKey()
  sessionStorage.setItem(request, key)
  try {
    const answer = await ask<Answer>(path, body, key)
    sessionStorage.removeItem(request)
    return answer
  } catch (error) {
    const { message, outcome } = error as RequestError
    if (outcome === 'invalid') sessionStorage.removeItem(request)
    if (outcome !== 'unknown') throw error
    const advice = 'It may have gone through. Press again to find out: it is not done twice.'
    throw new RequestError(`${message}. ${advice}`, outcome, { cause: error })
  }
}

export const pause = (ms: number): Promise<void> =>
  new Promise((resolve) => setTimeout(resolve, ms))

function polled<Answer>(path: string, everyMs: number) {
  const latest: Signal<{ readonly answer?: Answer; readonly isStale?: true }> = signal({})
  async function poll(): Promise<void> {
    for (; ; await pause(everyMs)) {
      if (document.hidden) continue
      latest.value = await ask<Answer>(path).then(
        (answer) => ({ answer }),
        () => ({ ...latest.value, isStale: true }),
      )
    }
  }
  void poll()
  return latest
}

export const overview = polled<Overview>('admin/overview', 1_000)
export const audit = polled<InvariantReport>('invariants', 3_000)
export const pendingRefunds = polled<readonly RefundView[]>('admin/refunds', 1_000)
