/**
 * A cluster in a simulated world: members on machines of their own, with real disks underneath, and a way
 * in for everybody else. There are no untrusted clients, so nobody has credentials.
 */

import { isHoldfastError } from '../../../src/core/errors/errors.ts'
import type { RaftHostStatus } from '../../../src/core/protocols/hosts/raft/types.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { type ClusterStores, openStores } from '../../../src/drivers/cluster/cluster.ts'
import type { Link } from '../../../src/drivers/cluster/connection/client-connection.ts'
import {
  type ClusterMember,
  type ClusterMemberOptions,
  type MemberOverrides,
  startMember,
} from '../../../src/drivers/cluster/member.ts'
import { type ClusterOperator, createOperator } from '../../../src/drivers/cluster/operator.ts'
import {
  type ClusterMachine,
  clusterMachine,
} from '../../../src/drivers/cluster/state-machine/state-machine.ts'
import type { SimulatedDriver } from '../../../src/testing/driver-conformance.ts'
import type { EngineClientOptions } from '../../../src/testing/engine-models/embedded-engine.ts'
import type { Process, World } from '../../../src/testing/simulator/world.ts'

export interface ClusterWorldOptions {
  /** Default 3. */
  readonly members?: number
  /** The names of machines and members begin with it. Default `m`. */
  readonly prefix?: string
  /** Small, so that snapshots happen. Default 100_000. */
  readonly snapshotEveryEntries?: number
  /** More options for each member, at each start. */
  readonly member?: () => Pick<ClusterMemberOptions, 'stateBytesMax' | 'observer'>
  /** Plants bugs. */
  readonly setup?: (runtime: Runtime, machine: ClusterMachine) => MemberOverrides
  /** Plants bugs between the ports and the cluster. */
  readonly through?: (link: Link) => Link
  /** Default 300. */
  readonly electionMs?: number
}

export interface ClusterWorld extends SimulatedDriver<'leases' | 'registry' | 'records' | 'rates'> {
  /** Kills all members, and starts them again with what is on their disks. */
  restart(): Promise<void>
  readonly machines: readonly string[]
  readonly addresses: readonly string[]
  readonly processes: readonly Process[]
  connect(
    runtime: Runtime,
    options?: EngineClientOptions & { readonly readFrom?: 'leader' | 'any' },
  ): ClusterStores
  operator(runtime: Runtime): ClusterOperator
  /** Starts one more, with nothing on its disk, that waits to be added. */
  joiner(name: string): Process
  /** The members that live now, by name. */
  readonly living: ReadonlyMap<
    string,
    { readonly member: ClusterMember; readonly machine: ClusterMachine }
  >
  leader(): { readonly name: string; readonly status: RaftHostStatus } | undefined
}

const port = 4_100

export function clusterWorld(world: World, options: ClusterWorldOptions = {}): ClusterWorld {
  const { members = 3, prefix = 'm', electionMs = 300, setup } = options
  const machines = Array.from({ length: members }, (_, index) => `${prefix}${index + 1}`)
  const addressOf = (name: string): string => `${name}:${port}`
  const peers = Object.fromEntries(machines.map((name) => [name, addressOf(name)]))
  const living = new Map<string, { member: ClusterMember; machine: ClusterMachine }>()

  /** A member that stops because of its disk starts again, as a supervisor would do it. */
  async function live(runtime: Runtime, name: string, joins: boolean): Promise<void> {
    for (;;) {
      living.delete(name)
      const machine = clusterMachine()
      const planted = setup?.(runtime, machine) ?? {}
      try {
        const member = await startMember(
          runtime,
          {
            id: name,
            listen: addressOf(name),
            ...(joins ? {} : { peers }),
            folder: '/member',
            electionMs,
            heartbeatMs: Math.ceil(electionMs / 5),
            snapshotEveryEntries: options.snapshotEveryEntries ?? 100_000,
            ...options.member?.(),
          },
          { trustsNetwork: true, machine, ...planted },
        )
        living.set(name, { member, machine: planted.machine ?? machine })
        const reason = await member.stopped
        world.reached(`a member stopped: ${reason.kind}`)
        if (reason.kind === 'removed') return
      } catch (error) {
        if (!isHoldfastError(error) || error.outcome === 'invalid') throw error
      }
      await sleep(runtime.timers, 200)
    }
  }

  const start = (name: string, joins: boolean): Process =>
    world.machine(name).process('member', (runtime) => live(runtime, name, joins))

  const connect: ClusterWorld['connect'] = (runtime, more = {}) =>
    openStores(
      runtime,
      {
        members: machines.map(addressOf),
        namespace: 'world',
        connectTimeoutMs: 500,
        answerTimeoutMs: 1_000,
        ...more,
      },
      options.through,
    )

  const processes = machines.map((name) => start(name, false))
  return {
    name: 'cluster',
    offers: { leases: true, registry: true, records: true, rates: true },
    machines,
    processes,
    connect,
    addresses: machines.map(addressOf),
    open: async ({ runtime, namespace }) => connect(runtime, { namespace }),
    async restart() {
      for (const process of processes) process.kill()
      for (const process of processes) process.restart()
    },
    operator: (runtime) => createOperator(runtime, { members: machines.map(addressOf) }),
    joiner: (name) => start(name, true),
    living,
    leader() {
      const leaders = [...living]
        .map(([name, { member }]) => ({ name, status: member.status() }))
        .filter(({ status }) => status.role === 'leader')
      return leaders.sort((one, other) => other.status.term - one.status.term)[0]
    },
  }
}
