/**
 * Hosts a pure state machine: feeds it messages and ticks, sends its outgoing messages, and forwards its events.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import type { Machine } from '../../protocols/machine.ts'
import type { Timer } from '../../runtime/clock.ts'
import { withoutContext } from '../../runtime/lifecycle/continuation.ts'
import { openPeers } from './peers.ts'
import type { Peer, PeerOptions, Peers } from './types.ts'

export interface MachineHostOptions<Hosted, Message, Event>
  extends Pick<PeerOptions<Message>, 'kind' | 'name' | 'transport' | 'replaced'> {
  /** Whether the machine identifies senders by process name or by address. */
  readonly addressing: 'process' | 'address'
  create(peers: Peers<Message>): Hosted
  /** Never called before `hostMachine` has resolved. It may call `run`. */
  event(event: Event): void
  /** The registered peers: once at the start, and after each change. */
  changed?(machine: Hosted, peers: readonly Peer[], nowMs: number): void
  /** For machines that know their peers by address alone: `changed` also lists the others with this process's name. */
  readonly listsNamesakes?: boolean
  viaStream?(message: Message): boolean
}

export interface MachineHost<Hosted, Message> {
  readonly machine: Hosted
  readonly peers: Peers<Message>
  /** Every call that changes the machine goes through here. Its events come before `run` returns, unless an event called it. */
  run<Result>(step: (machine: Hosted, nowMs: number) => Result): Result
  close(): Promise<void>
}

export function hostMachine<Hosted extends Machine<Message, Event>, Message, Event>(
  node: HoldfastNode,
  options: MachineHostOptions<Hosted, Message, Event>,
): Promise<MachineHost<Hosted, Message>> {
  return withoutContext(node.runtime.timers, () => openHost(node, options))
}

async function openHost<Hosted extends Machine<Message, Event>, Message, Event>(
  node: HoldfastNode,
  options: MachineHostOptions<Hosted, Message, Event>,
): Promise<MachineHost<Hosted, Message>> {
  const { clock, timers } = node.runtime
  let timer: Timer | undefined
  let timerAtMs = Number.POSITIVE_INFINITY
  let isFlushing = false
  let isClosed = false

  function run<Result>(step: (machine: Hosted, nowMs: number) => Result): Result {
    try {
      return step(machine, clock.monotonicMs())
    } finally {
      // The timers and connections that this creates serve all later callers.
      if (!isFlushing) withoutContext(timers, flush)
    }
  }

  function flush(): void {
    isFlushing = true
    try {
      while (!isClosed) {
        const { send, events } = machine.take()
        for (const { to, message } of send) {
          peers.send(to, message, { stream: options.viaStream?.(message) ?? false })
        }
        if (events.length === 0) break
        for (const event of events) options.event(event)
      }
    } finally {
      isFlushing = false
      wakeAt(machine.wakeAtMs())
    }
  }

  /** A timer that is too early stays: an early tick does no harm, and a new timer for each message costs more. */
  function wakeAt(atMs: number): void {
    if (isClosed || atMs >= timerAtMs) return
    timer?.cancel()
    timerAtMs = atMs
    timer = timers.schedule(Math.max(0, Math.ceil(atMs - clock.monotonicMs())), () => {
      timerAtMs = Number.POSITIVE_INFINITY
      run((_, nowMs) => machine.tick(nowMs))
    })
  }

  const listPeers = (): readonly Peer[] =>
    options.listsNamesakes ? [...peers.current(), ...peers.namesakes()] : peers.current()

  const peers: Peers<Message> = await openPeers(node, {
    kind: options.kind,
    name: options.name,
    transport: options.transport,
    replaced: options.replaced,
    receive: (from, message) =>
      run((_, nowMs) => machine.receive(nowMs, from[options.addressing], message)),
    changed: () => run((_, nowMs) => options.changed?.(machine, listPeers(), nowMs)),
  })
  let machine: Hosted
  try {
    machine = options.create(peers)
    options.changed?.(machine, listPeers(), clock.monotonicMs())
  } catch (error) {
    await peers.close()
    throw error
  }
  wakeAt(clock.monotonicMs())

  function close(): Promise<void> {
    isClosed = true
    timer?.cancel()
    return peers.close()
  }
  return { machine, peers, run, close }
}
