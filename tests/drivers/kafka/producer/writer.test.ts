/** Retries and outcomes of appends, in virtual time, with scripted answers of a library's producer. */
import { expect, test } from 'vitest'
import { outcomeOf } from '../../../../src/core/errors/errors.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { topicDelivery } from '../../../../src/drivers/kafka/producer/delivery.ts'
import { topicWriter } from '../../../../src/drivers/kafka/producer/writer.ts'
import { unreported } from '../../../../src/drivers/shared/connection/outages.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

const protocol = (apiId: string) => Object.assign(new Error(apiId), { apiId })
type Reply = (bodies: string, attempt: number) => Error | 'silence' | undefined

/** All partitions have one leader. A request is noted as `producer id:bodies`. */
function scripted(runtime: Runtime, respond: Reply) {
  const requests: string[] = []
  const ids = new Set<object>()
  const newProducer = (state: object) => {
    const own = ids.add(state).size
    return {
      leaders: async (partitions: readonly number[]) => new Map(partitions.map((one) => [one, 0])),
      async send(batches: ReadonlyMap<number, readonly { value: Buffer | null }[]>) {
        const bodies = [...batches.values()]
          .flatMap((all) => all.map(({ value }) => value))
          .join('')
        const failure = respond(bodies, requests.push(`${own}:${bodies}`))
        if (failure === 'silence') await new Promise(() => {})
        if (failure !== undefined) throw failure
        return new Map([...batches.keys()].map((partition) => [partition, 10]))
      },
      close() {},
    }
  }
  const options = { topic: 't', runtime, retryForMs: 30_000, outage: unreported(''), newProducer }
  const writer = topicWriter(topicDelivery(options))
  /** Lower-case bodies go to partition 0, upper-case ones to 1. */
  async function append(bodies: string, bytesMax?: number) {
    const entries = [...bodies].map((body) => ({
      partition: body < 'a' ? 1 : 0,
      entry: { id: body, body },
    }))
    return (await writer.append(entries, bytesMax)).map((one) =>
      typeof one === 'number' ? one : outcomeOf(one),
    )
  }
  return { requests, append, close: writer.close }
}

const script =
  (reply: Reply, body: (own: ReturnType<typeof scripted>, runtime: Runtime) => Promise<void>) =>
  () =>
    inVirtualTime((_, runtime) => body(scripted(runtime, reply), runtime))

test(
  'after a change of leader, the same producer repeats the same batches',
  script(
    (_, attempt) => (attempt === 1 ? protocol('NOT_LEADER_OR_FOLLOWER') : undefined),
    async ({ append, requests }) => {
      expect(await append('abC')).toEqual([10, 11, 10])
      expect(requests).toEqual(['1:abC', '1:ab', '1:C'])
    },
  ),
)

test(
  'a producer that gave up is not used again, because the broker would take new records for a repeat',
  script(
    (bodies) => (bodies === 'a' ? protocol('NOT_ENOUGH_REPLICAS_AFTER_APPEND') : undefined),
    async ({ append, requests }) => {
      expect(await append('ab', 1)).toEqual(['unknown', 'not-applied'])
      expect(await append('c')).toEqual([10])
      expect([...new Set(requests)]).toEqual(['1:a', '2:c'])
    },
  ),
)

test(
  'a refusal after an attempt that may have been stored is an unknown outcome',
  script(
    (_, attempt) => (attempt === 1 ? 'silence' : protocol('TOPIC_AUTHORIZATION_FAILED')),
    async ({ append, requests }) => {
      expect(await append('a')).toEqual(['unknown'])
      expect(await append('b')).toEqual(['invalid'])
      expect(requests).toEqual(['1:a', '1:a', '2:b'])
    },
  ),
)

test(
  'appends that wait behind an outage share its deadline',
  script(
    () => protocol('NOT_ENOUGH_REPLICAS'),
    async ({ append }, { clock }) => {
      const beganMs = clock.monotonicMs()
      const outcomes = await Promise.all([...'abc'].map((body) => append(body)))
      expect(outcomes.flat()).toEqual(Array(3).fill('not-applied'))
      expect(clock.monotonicMs() - beganMs).toBeGreaterThanOrEqual(30_000)
      expect(clock.monotonicMs() - beganMs).toBeLessThan(32_000)
    },
  ),
)

test(
  'a record that is too large fails alone',
  script(
    (bodies) => (bodies.includes('x') ? protocol('MESSAGE_TOO_LARGE') : undefined),
    async ({ append, requests }) => {
      expect(await append('axbC')).toEqual([10, 'invalid', 10, 10])
      expect(requests.filter((one) => !one.includes('x')).map((one) => one.slice(2))).toEqual([
        'C',
        'a',
        'b',
      ])
    },
  ),
)

test(
  'closing ends the retries',
  script(
    () => protocol('NOT_LEADER_OR_FOLLOWER'),
    async ({ append, close, requests }, { timers }) => {
      timers.schedule(10, close)
      expect(await append('a')).toEqual(['unknown'])
      expect(requests).toEqual(['1:a'])
    },
  ),
)

test(
  'a refused producer id is replaced only when no other partition needs it for a repeat',
  script(
    (bodies, attempt) => {
      if (bodies === 'a') return attempt < 6 ? protocol('UNKNOWN_PRODUCER_ID') : undefined
      return attempt < 4 ? 'silence' : undefined
    },
    async ({ append, requests }) => {
      expect(await append('aB')).toEqual([10, 10])
      expect(requests).toEqual(['1:aB', '1:a', '1:B', '1:a', '1:B', '2:a'])
    },
  ),
)
