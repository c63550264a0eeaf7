/**
 * Accepts connections from peers. It rejects invalid peers during the handshake, and passes messages and snapshots from the
 * others to the host.
 */
import { errorMessage } from '../../../../errors/describe-error.ts'
import type { ByteStream, Listener } from '../../../../runtime/network.ts'
import type { Runtime } from '../../../../runtime/runtime.ts'
import type { MemberId } from '../../../raft/log/entry.ts'
import type { Message } from '../../../raft/message.ts'
import { type Channel, channel } from './channel.ts'
import { decodeMessages } from './message-codec.ts'
import { PeerError, type PeerRefusal } from './peer-error.ts'
import type { LocalPeer } from './peer-handshake.ts'
import {
  decodeHello,
  encodeNumber,
  encodeRefusal,
  encodeWelcome,
  frameBytesMax,
  frameKinds,
  type Hello,
  handshakeBytesMax,
} from './wire-format.ts'

export interface PeerListenerOptions {
  readonly self: LocalPeer
  readonly listen: string
  /** The idle timeout of a connection. Members ping more often than this. */
  readonly silenceMs: number
  isRetired(peer: MemberId): boolean
  /** Called after a handshake, with the address that the peer advertises. */
  onPeer(peer: MemberId, address: string): void
  receive(messages: readonly Message[]): void
  /** Takes over a channel on which a snapshot will come. */
  snapshot(peer: MemberId, open: Channel): void
  turnedAway(remote: string, error: PeerError): void
}

export interface PeerListener {
  readonly address: string
  close(): Promise<void>
}

/** The limit of concurrent streams, including those that have not finished the handshake. */
const streamsMax = 1_024
/** Generous, because a peer on a starved machine has already paid for its TLS handshake. */
const helloMs = 5_000

export async function listenForPeers(
  runtime: Runtime,
  options: PeerListenerOptions,
): Promise<PeerListener> {
  const { self } = options
  const channels = new Set<Channel>()
  /** The stream on which each peer sends its messages. A snapshot comes on a stream of its own. */
  const logChannels = new Map<MemberId, Channel>()
  let streams = 0
  let closed = false

  function accept(raw: ByteStream): void {
    if (closed || streams >= streamsMax) {
      raw.destroy()
      return
    }
    streams += 1
    runtime.tasks.spawn('raft-door', async () => {
      try {
        await admit(raw)
      } catch (error) {
        options.turnedAway(raw.remote, toPeerError(raw.remote, error))
      } finally {
        streams -= 1
      }
    })
  }

  /** Resolves when the channel is over. */
  async function admit(stream: ByteStream): Promise<void> {
    const { open, hello } = await readHello(runtime, stream)
    channels.add(open)
    const finished = new Promise<void>((resolve) => {
      // The peer must send nothing before the welcome.
      open.listen({
        frame: () => open.close(new PeerError('malformed', 'words before the welcome')),
        closed: () => resolve(),
      })
      void findRefusal(hello).then((reason) => {
        if (reason === undefined) welcome(open, hello, resolve)
        else {
          options.turnedAway(open.remote, new PeerError(reason, refusalText(hello, reason)))
          open.send(frameKinds.refusal, encodeRefusal(reason))
          open.end()
          resolve()
        }
      })
    })
    await finished
    channels.delete(open)
  }

  async function findRefusal(hello: Hello): Promise<PeerRefusal | undefined> {
    const { versions } = self
    if (hello.clusterId !== self.clusterId) return 'cluster'
    if (hello.to !== self.id || hello.from === self.id) return 'member'
    if (hello.max < versions.min || hello.min > versions.max) return 'version'
    if (options.isRetired(hello.from)) return 'retired'
    try {
      if (!(await self.approve(hello.from, hello.diskId))) return 'disk'
    } catch {
      // The disk id could not be pinned, so new peers must retry later.
      return 'busy'
    }
    return closed ? 'closed' : undefined
  }

  function welcome(open: Channel, hello: Hello, onClose: () => void): void {
    const version = Math.min(hello.max, self.versions.max)
    open.allow(frameBytesMax)
    open.send(frameKinds.welcome, encodeWelcome({ version, diskId: self.diskId }))
    options.onPeer(hello.from, hello.address)
    if (hello.purpose === 'log') receiveMessages(open, hello.from, onClose)
    else {
      options.snapshot(hello.from, open)
      onClose()
    }
  }

  function receiveMessages(open: Channel, peer: MemberId, onClose: () => void): void {
    // The newest stream replaces an older one, which must be half-open.
    logChannels.get(peer)?.close(new PeerError('closed', `"${peer}" dialled again`))
    logChannels.set(peer, open)
    let receivedMs = runtime.clock.monotonicMs()
    const watch = (): void => {
      const silentMs = runtime.clock.monotonicMs() - receivedMs
      if (silentMs >= options.silenceMs) open.close(new PeerError('silent', `"${peer}" is silent`))
      else timer = runtime.timers.schedule(options.silenceMs - silentMs, watch)
    }
    let timer = runtime.timers.schedule(options.silenceMs, watch)
    open.listen({
      frame(kind, body) {
        receivedMs = runtime.clock.monotonicMs()
        if (kind === frameKinds.messages) {
          options.receive(decodeMessages(body, peer, self.id))
        } else if (kind === frameKinds.ping) open.send(frameKinds.pong, encodeNumber(0))
        else throw new PeerError('malformed', `frame of kind ${kind}`)
      },
      closed() {
        timer.cancel()
        if (logChannels.get(peer) === open) logChannels.delete(peer)
        onClose()
      },
    })
  }

  const listener: Listener = await runtime.network.listen(options.listen, accept)
  return {
    address: listener.address,
    async close() {
      closed = true
      await listener.close()
      for (const open of [...channels])
        open.close(new PeerError('closed', 'this member is closing'))
    },
  }
}

function readHello(
  { timers }: Runtime,
  stream: ByteStream,
): Promise<{ readonly open: Channel; readonly hello: Hello }> {
  return new Promise((resolve, reject) => {
    const timer = timers.schedule(helloMs, () => {
      open.close(new PeerError('silent', `${stream.remote} said nothing`))
    })
    const open = channel(stream, handshakeBytesMax, {
      frame(kind, body) {
        if (kind !== frameKinds.hello) throw new PeerError('malformed', 'no hello')
        const hello = decodeHello(body)
        timer.cancel()
        resolve({ open, hello })
      },
      closed(error) {
        timer.cancel()
        reject(error ?? new PeerError('silent', `${stream.remote} hung up`))
      },
    })
  })
}

function refusalText({ from, to }: Hello, reason: PeerRefusal): string {
  const explanations: Partial<Record<PeerRefusal, string>> = {
    disk: 'has another folder than before, so its log and votes are lost',
    retired: 'was removed from the group',
    member: `expected the member "${to}" at this address`,
    cluster: 'belongs to another cluster',
    version: 'has no protocol version in common with this member',
  }
  return `"${from}" ${explanations[reason] ?? `cannot be admitted now (${reason})`}`
}

function toPeerError(remote: string, error: unknown): PeerError {
  if (error instanceof PeerError) return error
  const text = errorMessage(error)
  return new PeerError('malformed', `${remote}: ${text}`, error)
}
