/**
 * Runs a Paxos member on a `Runtime`. It passes socket, timer and disk events to the pure protocol, and executes the outputs
 * in order.
 *
 * After a failed write, a promise may or may not be on disk. The member therefore stops, and recovers from the disk at its
 * next start.
 */
import {
  ConfigurationError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../errors/errors.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { sleep } from '../../../runtime/sleep.ts'
import type { NodeId } from '../../paxos/ballot.ts'
import type { Message } from '../../paxos/message.ts'
import { changed } from '../../paxos/multi-decree/reconfiguration.ts'
import { deadlineMs, type PaxosState, paxos, status, step, take } from '../../paxos/paxos.ts'
import { isDiskStalled } from '../../paxos/state.ts'
import type { PaxosInput, PaxosOutputs, PaxosWrite } from '../../paxos/types.ts'
import { diskStall } from '../wal/disk-stall.ts'
import { encode } from './codec.ts'
import { withDeduplication } from './deduplication.ts'
import { parseMemberInput } from './message-shape.ts'
import { clientRequests } from './requests.ts'
import { type PaxosStorage, paxosStorage } from './storage.ts'
import type { ClientMessage, PaxosHost, PaxosHostOptions, StopReason } from './types.ts'

const datagramBytesMax = 65_507

function unlessUnavailable(snapshot: () => Uint8Array): Uint8Array | undefined {
  try {
    return snapshot()
  } catch (error) {
    if (error instanceof UnavailableError) return undefined
    throw error
  }
}

/**
 * Starts a member on its folder.
 * @throws {CorruptDataError} Its stored state is damaged. Replace the member under a new name.
 */
export async function paxosHost(runtime: Runtime, options: PaxosHostOptions): Promise<PaxosHost> {
  const { id, genesis, folder, machine, snapshotEvery = 1_000 } = options
  const { keep = 2 * genesis.alpha, sessionsMax = 10_000 } = options
  const { protocol = { step, take }, watch } = options
  const { clock, timers, tasks, random } = runtime
  // Binding comes first, so that a duplicate process fails before it repairs the running member's log.
  let onDatagram = (_bytes: Uint8Array, _source: string): void => {}
  const socket = await runtime.network.bind(options.address, ({ bytes, source }) => {
    onDatagram(bytes, source)
  })
  const opened = await paxosStorage(runtime, {
    folder,
    id,
    genesis,
    ...(options.segmentBytes === undefined ? {} : { segmentBytes: options.segmentBytes }),
  }).catch(async (error: unknown) => {
    await socket.close()
    throw error
  })
  const storage = options.storage?.(opened, id) ?? opened
  const deduplicated = withDeduplication(machine, sessionsMax)
  const state: PaxosState = paxos(
    {
      id,
      seed: Math.floor(random.fraction('paxos') * 4_294_967_296),
      ...(options.electionMs === undefined ? {} : { electionMs: options.electionMs }),
      ...(options.heartbeatMs === undefined ? {} : { heartbeatMs: options.heartbeatMs }),
      messageBytesMax: 16_384,
    },
    storage.restored,
    clock.monotonicMs(),
  )
  const addresses = addressBook(state)
  const stall = diskStall(runtime, 2 * state.options.electionMs, {
    stalled: (forMs) => options.observer?.event('paxosDiskStalled', { id, folder, forMs }),
    recovered: (forMs) => options.observer?.event('paxosDiskRecovered', { id, forMs }),
  })
  const { promise: stopped, resolve: stop } = Promise.withResolvers<StopReason>()
  let isStopped = false
  /** The last slot that was applied, and the one at which a snapshot was last attempted. */
  let applied = 0
  let snapshotAt = 0
  /** Each write has a ticket. The writes up to this one are on disk. */
  let durableSequence = 0
  /** Promises and votes, which may be sent only when the write with their ticket is durable. */
  let held: PaxosOutputs['sendAfter'][number][] = []
  let timer = timers.schedule(0, () => {}, { background: true })

  function send(address: string | undefined, message: Message | ClientMessage): void {
    const bytes = encode(message)
    if (address !== undefined && bytes.length <= datagramBytesMax) socket.send(address, bytes)
  }

  const clients = clientRequests({
    send,
    leaderAddress: () => addresses.addressOf(status(state).leader),
    query: machine.query,
    input,
  })
  const disk = writer(
    storage,
    (work) => tasks.spawn(`paxos ${id} writes`, work),
    (writeSequence) => {
      durableSequence = writeSequence
      input({ kind: 'written', ticket: writeSequence })
    },
    (error) => end({ kind: 'disk', error }),
  )

  function input(event: PaxosInput): void {
    if (isStopped) return
    protocol.step(state, event, clock.monotonicMs())
    handleOutputs(protocol.take(state))
    if (isStopped || applied - snapshotAt < snapshotEvery) return
    snapshotAt = applied
    const snapshot = stopOnError(() => unlessUnavailable(deduplicated.snapshot))
    if (snapshot === undefined) return
    protocol.step(state, { kind: 'snapshot', state: snapshot, keep }, clock.monotonicMs())
    handleOutputs(protocol.take(state))
  }

  function handleOutputs(out: PaxosOutputs): void {
    watch?.(state, out)
    stall.update(isDiskStalled(state))
    for (const message of out.send) send(addresses.addressOf(message.to), message)
    if (out.write !== undefined) disk.add(out.write)
    held.push(...out.sendAfter)
    const sendable = held.filter(({ ticket }) => ticket <= durableSequence)
    held = held.filter(({ ticket }) => ticket > durableSequence)
    for (const { message } of sendable) send(addresses.addressOf(message.to), message)

    stopOnError(() => applyChosen(out))
    if (isStopped) return
    clients.onOutputs(out)
    if (out.ended !== undefined) end({ kind: out.ended })
    else rearm()
  }

  function applyChosen({ install, chosen }: PaxosOutputs): void {
    if (install !== undefined) {
      deduplicated.restore(install.state)
      applied = snapshotAt = install.slot
    }
    for (const { slot, value } of chosen) {
      applied = slot
      if (value.kind === 'command') clients.onApplied(deduplicated.apply(slot, value.data))
    }
  }

  /** A state machine that throws may have diverged from the others, so the member stops. */
  function stopOnError<Result>(use: () => Result): Result | undefined {
    try {
      return use()
    } catch (error) {
      end({ kind: 'fault', error })
      return undefined
    }
  }

  function rearm(): void {
    timer.cancel()
    const delayMs = Math.min(60_000, Math.max(0, deadlineMs(state) - clock.monotonicMs()))
    timer = timers.schedule(delayMs, () => input({ kind: 'time' }), { background: true })
  }

  function end(reason: StopReason): void {
    if (isStopped) return
    isStopped = true
    timer.cancel()
    tasks.spawn(`paxos ${id} ends`, async () => {
      await socket.close()
      await stall.waitForClose(storage.close().catch(() => undefined))
      stop(reason)
    })
  }

  onDatagram = (bytes, source) => {
    const message = parseMemberInput(bytes)
    if (message === undefined) return
    if ('from' in message) {
      addresses.recordSource(message.from, source)
      input({ kind: 'message', message })
    } else clients.onRequest(message, source)
  }
  input({ kind: 'time' })

  async function close(): Promise<void> {
    end({ kind: 'closed' })
    await stopped
  }

  return {
    id,
    status: () => status(state),
    async change(change, { timeoutMs }) {
      // Validates first for a detailed error, because the protocol only rejects the change.
      changed(status(state).configuration, change)
      const reason = clients.change(change)
      if (reason === 'invalid-change') throw new ConfigurationError('the change is not valid')
      if (reason !== undefined) throw new UnavailableError(`the change was refused: ${reason}`)
      const wanted = [...change.members].sort().join()
      const endMs = clock.monotonicMs() + timeoutMs
      while ([...status(state).configuration.members].sort().join() !== wanted) {
        if (isStopped || clock.monotonicMs() >= endMs) {
          throw new OutcomeUnknownError('the new members do not decide yet')
        }
        await sleep(timers, 20)
      }
    },
    stopped,
    close,
    [Symbol.asyncDispose]: close,
  }
}

interface AddressBook {
  addressOf(node: NodeId | undefined): string | undefined
  recordSource(node: NodeId, source: string): void
}

/** Beyond this limit, the least recently seen address is evicted. */
const unconfiguredMax = 100

/** Looks up a member's address in the configurations, or else uses the source of its last message. */
function addressBook({ durable }: PaxosState): AddressBook {
  const unconfigured = new Map<NodeId, string>()

  function configuredAddress(node: NodeId): string | undefined {
    // The name comes from the network, and may be `constructor`.
    const newest = [durable.genesis, ...durable.configurations].findLast(({ configuration }) =>
      Object.hasOwn(configuration.addresses, node),
    )
    return newest?.configuration.addresses[node]
  }

  return {
    addressOf(node) {
      return node === undefined ? undefined : (configuredAddress(node) ?? unconfigured.get(node))
    },
    recordSource(node, source) {
      if (configuredAddress(node) !== undefined) return
      unconfigured.delete(node)
      unconfigured.set(node, source)
      const [first] = unconfigured.keys()
      if (unconfigured.size > unconfiguredMax && first !== undefined) unconfigured.delete(first)
    },
  }
}

interface Writer {
  add(write: PaxosWrite): void
}

/**
 * Group commit: writes that arrive while the disk is busy are stored together, in order, with one sync.
 * @param onDurable Receives the last durable ticket.
 * @param onError Called once, after which the writer stops.
 */
function writer(
  storage: PaxosStorage,
  spawn: (work: () => Promise<void>) => void,
  onDurable: (writeSequence: number) => void,
  onError: (error: unknown) => void,
): Writer {
  let waiting: PaxosWrite[] = []
  let isBusy = false

  async function drain(): Promise<void> {
    while (waiting.length > 0) {
      const batch = waiting
      waiting = []
      try {
        await storage.write(batch)
      } catch (error) {
        onError(error)
        return
      }
      onDurable(batch.at(-1)?.ticket ?? 0)
    }
    isBusy = false
  }

  return {
    add(write) {
      waiting.push(write)
      if (isBusy) return
      isBusy = true
      spawn(drain)
    },
  }
}
