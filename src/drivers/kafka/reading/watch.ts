/**
 * Change notifications of a topic, from a long poll at each leader. It has connections of its own, because a broker answers
 * the requests of one connection in turn.
 */
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { LogListener } from '../../shared/logs/log-engine.ts'
import { type FetchLimits, type KafkaClient, latest } from '../client.ts'
import { type KafkaCluster, kafkaCluster } from '../cluster.ts'
import { fetchFrom, offsetsAt } from './pages.ts'

export interface WatchOptions {
  readonly runtime: Runtime
  readonly topic: string
  readonly listener: LogListener
  readonly outage: Outage
  newClient(): KafkaClient
  /** The latest count that the driver has seen. When it grows, the watch starts again. */
  partitions(): number
}

/** The watch needs only the end offsets, although the broker always includes one batch. */
const longPoll: FetchLimits = { waitMs: 1_000, bytes: 1 }
const backoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const

/** @returns A function that stops the watch. */
export function watchEnds(options: WatchOptions): () => void {
  const { topic, listener, outage } = options
  const { timers, random } = options.runtime
  const stopped = new AbortController()
  const { signal } = stopped
  let cluster: KafkaCluster | undefined
  let failures = 0

  async function pollLeader(current: KafkaCluster, partitions: readonly number[], count: number) {
    const ends = new Map(await offsetsAt(current, topic, partitions, latest))
    listener.entries(partitions)
    do {
      for (const [partition, { end }] of await fetchFrom(current, topic, ends, longPoll)) {
        if (end !== ends.get(partition)) listener.entries([partition])
        ends.set(partition, end)
      }
      failures = 0
      outage.recovered()
    } while (options.partitions() <= count)
  }

  async function run(): Promise<void> {
    while (!signal.aborted) {
      // Without retries: after a change of leader, the partitions must be grouped again.
      const current = kafkaCluster(options.newClient, timers, [])
      cluster = current
      try {
        const lists = await current.byLeader(topic)
        await Promise.all(lists.map((list) => pollLeader(current, list, lists.flat().length)))
      } catch (error) {
        failures += 1
        // The first failure may be a change of leader.
        if (failures > 1 && !signal.aborted) outage.failed(error)
      }
      current.close()
      const pauseMs = backoffMs(backoff, random, 'kafka-watch', Math.max(1, failures))
      // It rejects only when the watch ends.
      await sleep(timers, pauseMs, { signal, background: true }).catch(() => {})
    }
  }
  void run()
  return () => {
    stopped.abort()
    cluster?.close()
  }
}
