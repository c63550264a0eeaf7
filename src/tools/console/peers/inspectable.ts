/**
 * `inspectable(node)` lets the processes of a namespace read each other's snapshots and run each other's commands. Each
 * listens on a separate port, with TLS and a pre-shared key, and registers that port.
 *
 * Without `secret`, it listens only on loopback and accepts callers that can read the registry. With `secret`, callers must
 * also know the secret. All accepted callers have the same permissions.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  type CommandRequest,
  type CommandResult,
  commandFailure,
} from '../../../core/observability/publications.ts'
import { requireNode, requireOptions, requireText } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Running } from '../../../core/ports/node.ts'
import {
  advertisedAddress,
  requireAdvertised,
} from '../../../core/primitives/registration/advertised-address.ts'
import { nodeSession } from '../../../core/primitives/registration/node-session.ts'
import {
  type RunningCalls,
  trackCalls,
} from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { type OpenOnce, openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { requireLoopback } from '../../../core/runtime/tls/credentials.ts'
import { openWithin } from '../../../features/services/discovery/opening-limit.ts'
import { rpcServer } from '../../../features/services/rpc/server.ts'
import { type CommandTransport, runLocalCommand } from '../../../node/commands.ts'
import { offerOperatorCommands } from '../publishing/operator-commands.ts'
import { publishActivity } from '../publishing/publish-activity.ts'
import { createUsageReader, pid } from '../server/process-usage.ts'
import { openPeerDirectory, type PeerDirectory } from './peer-directory.ts'
import {
  derivePeerKeys,
  type PeerEntry,
  peerLimits,
  peerPrefix,
  peerService,
} from './peer-protocol.ts'

export interface InspectableOptions {
  /**
   * The pre-shared key, the same in all processes. Required for any address but loopback. Range: 32 to 1_000 random
   * characters.
   */
  readonly secret?: string | undefined
  /**
   * The address of the inspection port.
   * @defaultValue a free port: on the node's host with `secret`, otherwise on loopback
   */
  readonly listen?: string
  /**
   * The address that other processes connect to.
   * @defaultValue that port on the host that the node advertises
   */
  readonly advertise?: string
}

export interface InspectablePart extends CommandTransport {
  /** Opens the directory on first use. */
  directory(): Promise<PeerDirectory>
  /** The requests and commands that a stop waits for. */
  readonly calls: RunningCalls
  readonly stopping: AbortSignal
}

type Settings = HoldfastNode['endpoint'] & { readonly secret: string | undefined }

type TrackCommand = (
  request: CommandRequest,
  work: () => Promise<CommandResult>,
) => Promise<CommandResult>

/** A recording or a breakpoint can last for minutes, so a stop does not wait for it. */
const openEndedCommands = /^(?:profile|inspector)\//
const lastResponsesMs = 100
const ttlMs = 10_000
const deregisterMsMax = 2_000
const knownOptions = optionNames<InspectableOptions>({
  secret: true,
  listen: true,
  advertise: true,
})

/**
 * Makes this process visible to `dashboard()` and `profile()` in other processes of the namespace. After `node.start()`
 * it listens on a port of its own, with TLS and a pre-shared key.
 *
 * @example
 * inspectable(node, { secret: process.env.CONSOLE_SECRET })
 */
export function inspectable(node: HoldfastNode, options: InspectableOptions = {}): Running {
  requireNode(node)
  const settings = resolveSettings(node, options)
  checkOptionNames(node, 'inspectable()', options, knownOptions)
  const { process } = node.runtime.identity
  return node.part('inspectable', process, settings, () => createPart(node, settings))
}

/** Returns the node's part, and creates it with default options if necessary. */
export function getInspectable(node: HoldfastNode): InspectablePart {
  const existing = node.findPart('inspectable', node.runtime.identity.process)
  return (existing ?? inspectable(node)) as InspectablePart
}

/** Returns the part for a node that only queries others. Such a node is never started, so the part must not wait for a start. */
export function getInspector(node: HoldfastNode, options: InspectableOptions): InspectablePart {
  const settings = resolveSettings(node, options)
  const create = (): InspectablePart => ({ ...createPart(node, settings), role: 'tool' })
  return node.part('inspectable', node.runtime.identity.process, settings, create)
}

function resolveSettings({ endpoint }: HoldfastNode, options: InspectableOptions): Settings {
  requireOptions('options of inspectable()', options)
  const { secret } = options
  if (
    secret !== undefined &&
    (typeof secret !== 'string' || secret.length < 32 || secret.length > 1_000)
  ) {
    const problem =
      typeof secret === 'string' ? `has ${secret.length} characters` : 'is not a string'
    throw new InvalidArgumentError(
      `secret of inspectable() ${problem}; expected 32 to 1000 random characters`,
    )
  }
  const anyPort = (address?: string) => secret && address?.replace(/:\d+$/, ':0')
  const {
    listen = anyPort(endpoint.listen) ?? '127.0.0.1:0',
    advertise = anyPort(endpoint.advertise),
  } = options
  requireText('listen of inspectable()', listen, 200)
  if (advertise !== undefined) requireText('advertise of inspectable()', advertise, 200)
  if (secret === undefined) requireLoopback('listen of inspectable()', listen, 'a secret')
  requireAdvertised({ listen, advertise })
  return { secret, listen, advertise }
}

function createPart(node: HoldfastNode, settings: Settings): InspectablePart {
  const { runtime, publications } = node
  const disposers = [
    ...publishActivity(publications, runtime.clock),
    ...offerOperatorCommands(node),
    publications.snapshot('process', createUsageReader()),
  ]
  let serving: Promise<() => Promise<void>> | undefined
  const openDirectory: OpenOnce<PeerDirectory> = openOnce(() =>
    withoutContext(runtime.timers, () =>
      openPeerDirectory(node, settings.secret, lifecycle.signal),
    ),
  )
  const subject = 'the inspection of this process'
  const calls = trackCalls(node, subject)
  const lifecycle = createLifecycle(subject, {
    drain: calls.drain,
    async close() {
      for (const dispose of disposers) dispose()
      await Promise.allSettled([
        serving?.then((close) => close()),
        openDirectory.attempt?.then(({ close }) => close()),
      ])
    },
  })

  async function directory(): Promise<PeerDirectory> {
    lifecycle.signal.throwIfAborted()
    return openDirectory()
  }

  const track: TrackCommand = async ({ name }, work) => {
    lifecycle.stopping.throwIfAborted()
    return openEndedCommands.test(name) ? work() : calls.run(work)
  }

  return {
    // This role stops after consumers and services have drained, and before the registry session ends.
    role: 'worker',
    ...lifecycle.running,
    directory,
    calls,
    stopping: lifecycle.stopping,
    ask: (process, request, signal) =>
      track(request, async () => {
        const limit = { subject: `"${request.name}"`, signal, timeoutMs: request.timeoutMs }
        const { opened, leftMs } = await openWithin(runtime, limit, directory)
        return opened.client(process).run(request, { timeoutMs: leftMs, ...(signal && { signal }) })
      }),
    async start() {
      serving = servePeers(node, settings, lifecycle.signal, track)
      await serving
    },
  }
}

/** @returns a function that deregisters the process and closes the port. */
async function servePeers(
  node: HoldfastNode,
  { secret, listen, advertise }: Settings,
  signal: AbortSignal,
  track: TrackCommand,
): Promise<() => Promise<void>> {
  const { runtime } = node
  const session = nodeSession(node, ttlMs)
  const salt = runtime.random.id('inspectable')
  const tls = derivePeerKeys(node, secret, salt)
  // The server has no observer, so that inspection does not appear in the RPC metrics.
  const server = await rpcServer(runtime, { address: listen, tls, limits: peerLimits })
  try {
    server.serve(peerService, {
      read: () => node.publications.read(),
      run: (request, call) =>
        track(request, () => runLocalCommand(node, request, call.signal)).catch(commandFailure),
    })
    const instance = runtime.identity.process
    const address = advertisedAddress(advertise, server.address)
    const startedAtMs = runtime.clock.wallMs()
    const entry: PeerEntry = { format: 1, instance, address, pid, startedAtMs, salt }
    const registration = session.register({
      prefix: peerPrefix,
      name: instance,
      value: JSON.stringify(entry),
    })
    await registration.registered(signal)
    return async () => {
      await settledWithin(runtime.timers, deregisterMsMax, registration.leave())
      // The responses of drained commands may not have been written yet.
      await server.drain({ timeoutMs: lastResponsesMs })
    }
  } catch (error) {
    await server.close()
    throw error
  }
}
