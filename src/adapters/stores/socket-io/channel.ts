/**
 * The part that connects a node's Socket.IO adapters of one name with each other, and with those of other nodes.
 */
import type { ClusterMessage, ClusterResponse } from 'socket.io-adapter'
import { errorFields } from '../../../core/errors/describe-error.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { type ChannelPeers, createChannelPeers, type PeerMessage } from './channel-peers.ts'
import { startChannelReceiver } from './channel-receiver.ts'
import { createChannelSender } from './channel-sender.ts'
import { decodeMessages, encodeMessage } from './message-text.ts'

export interface Subscriber {
  receive(message: ClusterMessage): void
  close(): Promise<void>
}

export interface Channel extends Part, Pick<ChannelPeers, 'catchUp' | 'discovery'> {
  readonly stopping: AbortSignal
  /** Subscribes to the messages of a Socket.IO namespace. @returns a function that unsubscribes. */
  subscribe(namespace: string, subscriber: Subscriber): () => void
  /** Queues a message. It logs a refusal, because Socket.IO has no way to return one. */
  publish(message: ClusterMessage | ClusterResponse): void
}

/** The receiver reports and retries a poll that fails, which must not block the start of the node. */
const firstPollMsMax = 5_000

export function createChannel(node: HoldfastNode, name: string): Channel {
  const { observer, runtime } = node
  const subscribers = new Map<string, Set<Subscriber>>()
  const { running, signal, stopping } = createLifecycle(`Socket.IO adapter "${name}"`, {
    async drain(drainMs, reason) {
      // Tells the other servers not to wait for this one's responses.
      const closing = [...subscribers.values()].flatMap((group) =>
        [...group].map((one) => one.close()),
      )
      await settledWithin(runtime.timers, drainMs, Promise.all(closing).then(sender.close))
      if (sender.unsentCount() > 0) reportDropped(sender.unsentCount(), reason)
    },
  })
  let receiving: Promise<void> | undefined
  const sender = createChannelSender(node, name, signal, () => {
    receiving ??= startChannelReceiver(node, name, {
      ownId: sender.id,
      signal,
      onBatch: deliver,
      onHeads: peers.onHeads,
    })
    return receiving
  })
  const peers = createChannelPeers(runtime, sender.id, signal, publish)

  function publish(message: ClusterMessage | ClusterResponse | PeerMessage): void {
    try {
      const text = encodeMessage(message)
      sender.send(text)
      // A message with an empty id is from an adapter that has unsubscribed.
      const hasLocalPeer =
        'nsp' in message && (subscribers.get(message.nsp)?.size ?? 0) > (message.uid === '' ? 0 : 1)
      if (hasLocalPeer) queueMicrotask(() => deliver(`[${text}]`))
    } catch (error) {
      reportDropped(1, error)
    }
  }

  function reportDropped(messages: number, error: unknown): void {
    observer.event('broadcastsDropped', { name, messages, ...errorFields(error) })
  }

  function deliver(batch: string): void {
    for (const message of decodeMessages<ClusterMessage | PeerMessage>(batch)) {
      if (!('nsp' in message)) {
        if (!signal.aborted) peers.receive(message)
        continue
      }
      for (const subscriber of subscribers.get(message.nsp) ?? []) {
        try {
          withoutContext(runtime.timers, () => subscriber.receive(message))
        } catch (error) {
          observer.event('broadcastListenerFailed', { name, ...errorFields(error) })
        }
      }
    }
  }

  return {
    ...running,
    stopping,
    async start() {
      await node.port('records')
      // The first poll skips all earlier messages, so the server should accept clients only after it.
      if (receiving) await settledWithin(runtime.timers, firstPollMsMax, receiving)
    },
    subscribe(namespace, subscriber) {
      const group = subscribers.get(namespace) ?? new Set()
      subscribers.set(namespace, group.add(subscriber))
      return () => {
        const wasSubscribed = group.delete(subscriber)
        if (wasSubscribed && group.size === 0) subscribers.delete(namespace)
      }
    },
    publish,
    catchUp: peers.catchUp,
    discovery: peers.discovery,
  }
}
