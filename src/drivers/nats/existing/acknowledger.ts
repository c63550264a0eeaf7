/**
 * Keeps a group's durable consumer at the group's checkpoint: pulls what has been handled, and acknowledges it. Streams
 * with interest or work-queue retention then remove those messages, and the tools of NATS show the group's lag.
 */
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { NatsClient } from '../client.ts'
import { type Durable, toPullSource } from '../durables.ts'
import { pull } from '../queue/pull.ts'
import type { Destination } from './destination.ts'

export interface Acknowledger {
  /** All messages up to this sequence are handled. */
  advance(sequence: number): void
  /** Resolves after a last attempt. What is left is acknowledged by the next holder of the partition. */
  stop(): Promise<void>
}

/** Whether the stream has other messages now under the sequences that were handled. */
interface StreamChecks {
  isStreamNew(): Promise<boolean>
  isIntact(): Promise<boolean>
}

const pullMax = 256
/** The periodic check picks up messages that an earlier holder left unacknowledged, which are redelivered after `ack_wait`. */
const checkEveryMs = 5_000

export function acknowledger(
  client: NatsClient,
  { timers }: Runtime,
  durable: Durable,
  open: () => ReturnType<Destination['open']>,
  { isStreamNew, isIntact }: StreamChecks,
): Acknowledger {
  const outage = client.outages(
    `acknowledging to consumer ${durable.name} of the NATS stream ${durable.stream.name}`,
  )
  const changed = notifier(timers)
  /** Reply subjects by sequence. A pull can go past the checkpoint; those wait here. */
  const pulled = new Map<number, string>()
  let handled = 0
  let isStopping = false
  /** When the consumer was created, as last seen on the stream that `handled` refers to. */
  let created: string | undefined

  async function acknowledge(): Promise<void> {
    const due = [...pulled].filter(([sequence]) => sequence <= handled)
    await Promise.all(due.map(([, reply]) => client.request(reply, '+ACK')))
    for (const [sequence] of due) pulled.delete(sequence)
  }

  async function catchUp(): Promise<void> {
    await acknowledge()
    const info = await open()
    // A new stream has a new consumer, and other messages under the same sequences.
    if (info.created !== created && (await isStreamNew())) return
    created = info.created
    const source = toPullSource(durable, info)
    let delivered = info.delivered.stream_seq
    let orphaned = info.ack_floor.stream_seq < handled ? info.num_ack_pending - pulled.size : 0
    while (delivered < handled || orphaned > 0) {
      // An acknowledgement can delete a message, so none is sent for those that have replaced lost ones.
      if (!(await isIntact())) return
      const count = Math.min(pullMax, Math.max(0, handled - delivered) + Math.max(0, orphaned))
      const received = await pull(client, timers, {
        source,
        count,
        waitMs: 0,
        arrived({ sequence, reply }) {
          pulled.set(sequence, reply)
          delivered = Math.max(delivered, sequence)
        },
      })
      await acknowledge()
      if (received === 0 || isStopping) return
      orphaned -= received
    }
  }

  async function run(): Promise<void> {
    for (let isLast = false; !isLast;) {
      await changed.wait({ timeoutMs: checkEveryMs })
      changed.clear()
      isLast = isStopping
      await catchUp().then(outage.recovered, outage.failed)
    }
  }
  const running = run()

  return {
    advance(sequence) {
      handled = Math.max(handled, sequence)
      changed.notify()
    },
    stop() {
      isStopping = true
      changed.notify()
      return running
    },
  }
}
