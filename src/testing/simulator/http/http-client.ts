/**
 * Simulated HTTP requests. They go to receivers that the scenario registers by address, outside any machine. Certificates are
 * not modelled.
 */
import { OutcomeUnknownError, UnavailableError } from '../../../core/errors/errors.ts'
import type { HttpClientResponse, HttpRequest, Network } from '../../../core/runtime/network.ts'
import { type Incarnation, never } from '../machines/incarnation.ts'
import type { SimulationContext } from '../simulation-context.ts'

/** Handles a simulated HTTP request. Return `undefined` to leave it without a response. */
export type HttpReceiver = (request: HttpRequest) => HttpReply | undefined

export interface HttpReply extends Partial<HttpClientResponse> {
  readonly status: number
  /** The delay of the response. Default 1. */
  readonly afterMs?: number
}

const portOf = ({ port, protocol }: URL): string => port || (protocol === 'https:' ? '443' : '80')

export function httpClient(
  { after, cancel }: SimulationContext['scheduler'],
  receivers: ReadonlyMap<string, HttpReceiver>,
  owner: Incarnation,
): Network['request'] {
  return (request) => {
    if (!owner.alive) return never()
    const { url, address, timeoutMs, signal } = request
    const host = address.includes(':') ? `[${address}]` : address
    const target = `${host}:${portOf(new URL(url))}`
    return new Promise((resolve, reject) => {
      const receiver = receivers.get(target)
      if (receiver === undefined) {
        const refused = new UnavailableError(`${target} refused to connect`)
        after(owner, 1_000, 'http refused', () => reject(refused))
        return
      }
      const onNoResponse = (): void => reject(new OutcomeUnknownError(`no answer from ${target}`))
      const timeout = after(owner, timeoutMs * 1_000, 'http timeout', onNoResponse)
      signal?.addEventListener('abort', onNoResponse, { once: true })
      // The receiver sees the request even if the sender dies before the response.
      const reply = receiver(request)
      if (reply === undefined) return
      const { status, headers = {}, body, afterMs = 1 } = reply
      after(owner, afterMs * 1_000, 'http answer', () => {
        cancel(timeout)
        signal?.removeEventListener('abort', onNoResponse)
        resolve({ status, headers, ...(body && request.answerBytesMax !== undefined && { body }) })
      })
    })
  }
}
