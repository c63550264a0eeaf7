/**
 * DNS server for the names in the registry, over UDP and TCP, so that programs without Holdfast find its services. It is
 * authoritative for one zone and refuses all other questions.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireObject,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part, Running } from '../../../core/ports/node.ts'
import { desiredState } from '../../../core/primitives/registration/desired-state.ts'
import { watchRegistry } from '../../../core/primitives/registration/registry-watch.ts'
import {
  createMessageSplitter,
  frameMessage,
  readMessage,
} from '../../../core/runtime/dns/message.ts'
import { isDnsName } from '../../../core/runtime/dns/name-resolver.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import type { ByteStream } from '../../../core/runtime/network.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { servicesPrefix } from '../discovery/service-entry.ts'
import type { Endpoint } from '../endpoint.ts'
import { serviceDirectory } from './service-directory.ts'
import { answerQuery, type Zone } from './zone.ts'

const names = optionNames<DnsServerOptions>(
  { listen: true, ttlMs: true },
  { port: 'listen', address: 'listen' },
)

export interface DnsServerOptions {
  /** The `host:port` to listen on, for UDP and TCP. Port 53 needs privileges. */
  readonly listen: string
  /**
   * The TTL of answers. With a lower value, resolvers see changes sooner and ask more often. 1_000 to 3_600_000.
   * @defaultValue 5_000
   */
  readonly ttlMs?: number
}

export interface DnsServer extends Running {
  /** The listening address, with the actual port. It is `undefined` before the start. */
  readonly address: string | undefined
}

const connectionsMax = 100
/** A connection without a query for this long is closed. */
const idleMs = 10_000
/** How long the start waits for the registry. */
const registryWaitMs = 5_000
/** A question is a name and little else. */
const questionBytesMax = 4_096

/**
 * Serves the registry over DNS (A, AAAA and SRV records), for programs that do not use Holdfast. It is authoritative for
 * one zone and refuses all other names.
 *
 * @param zone With `shop.internal`, the service `inventory` resolves as `inventory.shop.internal`.
 * @example
 * dnsServer(node, 'shop.internal', { listen: '127.0.0.1:5353' })
 * await node.start()
 */
export function dnsServer(node: HoldfastNode, zone: string, options: DnsServerOptions): DnsServer {
  requireNode(node)
  requireText('zone of the DNS server', zone, 200)
  if (!isDnsName(zone)) {
    throw new InvalidArgumentError(`zone of the DNS server is "${zone}"; expected shop.internal`)
  }
  requireObject(`options of the DNS server of "${zone}"`, options, ['listen'])
  const { listen, ttlMs = 5_000 } = options
  requireText(`listen of the DNS server of "${zone}"`, listen, 255)
  if (!/^(\[[^\]]+\]|[^:]+):\d{1,5}$/.test(listen)) {
    throw new InvalidArgumentError(
      `listen of the DNS server of "${zone}" is ${JSON.stringify(listen)}; expected host:port`,
    )
  }
  requireInteger(`ttlMs of the DNS server of "${zone}"`, ttlMs, 1_000, 3_600_000)
  checkOptionNames(node, `the DNS server of "${zone}"`, options, names)
  return node.part('DNS server', zone, options, () => serverPart(node, zone, { listen, ttlMs }))
}

function serverPart(
  node: HoldfastNode,
  name: string,
  { listen, ttlMs }: Required<DnsServerOptions>,
): DnsServer & Part {
  const { runtime } = node
  const closers: (() => Promise<void>)[] = []
  const subject = `the DNS server of "${name}"`
  const lifecycle = createLifecycle(subject, {
    close: () => Promise.all(closers.splice(0).map((close) => close())),
  })
  let address: string | undefined

  return {
    role: 'source',
    ...lifecycle.running,
    get address() {
      return address
    },
    async start() {
      const registry = await node.port('registry')
      lifecycle.signal.throwIfAborted()
      const directory = serviceDirectory()
      const { clock, network } = runtime
      const first = desiredState(undefined)
      const watch = watchRegistry(runtime, registry, {
        prefix: servicesPrefix,
        report: { observer: node.observer, task: subject },
        onUpdate(update) {
          directory.apply(update, clock.monotonicMs())
          first.markApplied(first.version())
        },
      })
      closers.push(watch.close)
      const zone: Zone = {
        name: name.toLowerCase().replace(/\.$/, ''),
        ttlS: Math.round(ttlMs / 1_000),
        endpoints: (service) =>
          watch.state === 'starting'
            ? undefined
            : directory.endpoints(service, clock.monotonicMs()),
        addresses: () => directory.addresses(clock.monotonicMs()),
        shuffle: (endpoints) => shuffle(runtime, endpoints),
      }
      const streams = createTcpResponder(runtime, zone)
      const listener = await network.listen(listen, streams.accept)
      closers.push(listener.close, streams.close)
      address = listener.address
      const socket = await network.bind(address, ({ bytes, source }) => {
        const query = readMessage(bytes)
        const answer = query && answerQuery(zone, query, 'datagram')
        if (answer !== undefined) socket.send(source, answer)
      })
      closers.push(socket.close)
      // Until the registry has responded, queries for services get SERVFAIL.
      await settledWithin(runtime.timers, registryWaitMs, first.waitUntilApplied(lifecycle.signal))
    },
  }
}

interface TcpResponder {
  accept(stream: ByteStream): void
  close(): Promise<void>
}

function createTcpResponder({ timers }: Runtime, zone: Zone): TcpResponder {
  const open = new Set<ByteStream>()

  function accept(stream: ByteStream): void {
    if (open.size >= connectionsMax) {
      stream.destroy()
      return
    }
    open.add(stream)
    const messages = createMessageSplitter()
    let bufferedBytes = 0
    let idle = timers.schedule(idleMs, end, { background: true })
    function end(): void {
      idle.cancel()
      open.delete(stream)
      stream.destroy()
    }
    stream.receive({
      data(chunk) {
        const questions = messages(chunk)
        bufferedBytes = questions.length > 0 ? 0 : bufferedBytes + chunk.length
        // Close on a client that sends an oversized query or does not read its responses.
        if (bufferedBytes > questionBytesMax) return end()
        for (const bytes of questions) {
          const query = readMessage(bytes)
          const answer = query && answerQuery(zone, query, 'stream')
          if (answer === undefined || !stream.write(frameMessage(answer))) return end()
        }
        if (questions.length === 0) return
        idle.cancel()
        idle = timers.schedule(idleMs, end, { background: true })
      },
      ended() {
        idle.cancel()
        open.delete(stream)
        stream.end()
      },
      failed: end,
    })
  }

  return {
    accept,
    async close() {
      for (const stream of open) stream.destroy()
      open.clear()
    },
  }
}

/** A Fisher-Yates shuffle. */
function shuffle({ random }: Runtime, endpoints: readonly Endpoint[]): readonly Endpoint[] {
  const mixed = [...endpoints]
  for (let last = mixed.length - 1; last > 0; last--) {
    const other = Math.floor(random.fraction('dns-shuffle') * (last + 1))
    const one = mixed[last]
    const two = mixed[other]
    if (one !== undefined && two !== undefined) [mixed[last], mixed[other]] = [two, one]
  }
  return mixed
}
