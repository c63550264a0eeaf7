/**
 * Sends the claims, fills and releases of one event loop tick together, on the engines that can do several in one call.
 */
import type { CacheAnswer, CacheClaim, FillRight } from '../../../core/ports/data/cache-store.ts'
import {
  type BatcherOptions,
  createBatcher,
  type SendBatch,
  splitOnRefusal,
} from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'

export interface CacheKey {
  readonly space: string
  readonly key: string
}

export interface ClaimRequest extends CacheKey, CacheClaim {}

export interface FillRequest extends FillRight {
  readonly value: string
  readonly retainMs: number
}

export interface LeaseCalls {
  claim(key: CacheKey, claim: CacheClaim): Promise<CacheAnswer>
  fill(lease: FillRight, value: string, retainMs: number): Promise<boolean>
  release(lease: FillRight): Promise<void>
}

/** A batch has up to 400 distinct keys. They are sorted, so that all processes lock rows in one order. */
export interface LeaseBatches {
  readonly claim: SendBatch<ClaimRequest, CacheAnswer>
  readonly fill: SendBatch<FillRequest, boolean>
  release(leases: readonly FillRight[]): Promise<unknown>
}

/** A batch is full when its values have this many characters. */
export const batchLengthMax = 524_288

export const compareText = (a: string, b: string): number => (a < b ? -1 : Number(a > b))

export function batchedLeases({ defer }: Timers, batches: LeaseBatches): LeaseCalls {
  const batched = <Request extends CacheKey, Response>(
    send: SendBatch<Request, Response>,
    more?: Pick<BatcherOptions<Request, Response>, 'weight'>,
  ) =>
    createBatcher<Request, Response>({
      defer,
      sizeMax: 400,
      inFlightMax: 4,
      failuresMax: 8,
      keyOf: ({ space, key }) => `${space}\0${key}`,
      send: splitOnRefusal((all) => (all.length === 1 ? send(all) : sendSorted(send, all))),
      ...more,
    })
  const claim = batched(batches.claim)
  const fill = batched(batches.fill, {
    weight: { of: ({ value }) => value.length, max: batchLengthMax },
  })
  return {
    claim: ({ space, key }, { ttlMs, staleMs }) => claim({ space, key, ttlMs, staleMs }),
    fill: (lease, value, retainMs) => fill({ value, retainMs, ...lease }),
    release: batched<FillRight, void>((leases) => batches.release(leases).then(() => [])),
  }
}

/** For an engine whose keys cannot share a call. */
export function unbatchedLeases(batches: LeaseBatches): LeaseCalls {
  return {
    claim: async (key, claim) => (await batches.claim([{ ...key, ...claim }]))[0] as CacheAnswer,
    fill: async (lease, value, retainMs) =>
      (await batches.fill([{ value, retainMs, ...lease }]))[0] as boolean,
    release: async (lease) => void (await batches.release([lease])),
  }
}

async function sendSorted<Request extends CacheKey, Response>(
  send: SendBatch<Request, Response>,
  requests: readonly Request[],
): Promise<readonly (Response | Promise<Response>)[]> {
  const sorted = requests.toSorted(
    (a, b) => compareText(a.space, b.space) || compareText(a.key, b.key),
  )
  const responses = await send(sorted)
  const byRequest = new Map(sorted.map((request, index) => [request, responses[index]]))
  return requests.map((request) => byRequest.get(request) as Response | Promise<Response>)
}
