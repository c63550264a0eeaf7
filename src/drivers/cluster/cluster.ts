/**
 * The driver: leases, registry, records and rates in a small group of members that run inside your own processes
 * (`member.ts`), with no server to install.
 */

import { isHoldfastError } from '../../core/errors/errors.ts'
import {
  requireInteger,
  requireObject,
  requireRuntime,
  requireText,
} from '../../core/options/arguments.ts'
import { optionNames } from '../../core/options/option-names.ts'
import type { Driver } from '../../core/ports/driver.ts'
import type { LeaseCapabilities, LeaseStore } from '../../core/ports/lease-store.ts'
import type { RateCapabilities, RateStore } from '../../core/ports/rate-store.ts'
import type { RecordCapabilities, RecordStore } from '../../core/ports/record-store.ts'
import type { Registry, RegistryCapabilities } from '../../core/ports/registry.ts'
import type { Outage } from '../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { checkCredentialNames } from '../shared/credentials.ts'
import { rateStore } from '../shared/rates/rate-store.ts'
import { clientRuntime, requireMembers } from './client-network.ts'
import { clusterLink, isTransient } from './cluster-connection.ts'
import type { Link } from './connection/client-connection.ts'
import { remoteLeases } from './connection/remote-leases.ts'
import { applyWithRecords } from './connection/remote-rate-steps.ts'
import { type Take, takeWithConversion } from './connection/remote-rates.ts'
import { remoteRecords } from './connection/remote-records.ts'
import { remoteRegistry } from './connection/remote-registry.ts'
import type { ClusterCredentials } from './credentials.ts'
import { clusterLimits, turnMs } from './state-machine/limits.ts'

export interface ClusterOptions extends ClusterCredentials {
  /** The `host:port` of some members. The client learns of the others from them, and keeps these as a fallback. */
  readonly members: readonly string[]
  /**
   * How long a call retries while it finds no leader, 1 to 60_000. It then fails with `UnavailableError` if nothing
   * can have happened, or with `OutcomeUnknownError`. Below two election timeouts, calls fail at every change of
   * leader.
   * @defaultValue 10_000
   */
  readonly callTimeoutMs?: number
  /**
   * The timeout for connecting to one member, 1 to 60_000.
   * @defaultValue 1_000
   */
  readonly connectTimeoutMs?: number
  /**
   * How long the client waits for a response before it tries another member, 1 to 60_000. Responses to earlier calls restart
   * the wait.
   * @defaultValue 2_000
   */
  readonly answerTimeoutMs?: number
  /**
   * Which member serves reads and watches. `any` takes load off the leader and costs one more hop. Both are
   * linearizable.
   * @defaultValue 'leader'
   */
  readonly readFrom?: 'leader' | 'any'
}

export interface ClusterStores extends AsyncDisposable {
  readonly leases: LeaseStore
  readonly registry: Registry
  readonly records: RecordStore
  readonly rates: RateStore
  /** Closes the connections. Leases that were not released expire. Safe to repeat. */
  close(): Promise<void>
}

const names = optionNames<ClusterOptions>(
  {
    members: true,
    secret: true,
    tls: true,
    clusterId: true,
    callTimeoutMs: true,
    connectTimeoutMs: true,
    answerTimeoutMs: true,
    readFrom: true,
  },
  { servers: 'members', hosts: 'members', peers: 'members', password: 'secret' },
)

/**
 * Creates a driver for leases, registry, records and rates in a Raft cluster whose members run in your own processes
 * (see `clusterMember`). Reads and writes are linearizable.
 * @example
 * const members = ['10.0.0.1:4100', '10.0.0.2:4100', '10.0.0.3:4100']
 * const shop = holdfast({ namespace: 'shop', leases: cluster({ members, secret: process.env.CLUSTER_SECRET }) })
 */
export function cluster(
  options: ClusterOptions,
): Driver<'leases' | 'registry' | 'records' | 'rates'> {
  requireCluster(options)
  return {
    name: 'cluster',
    offers: { leases: true, registry: true, records: true, rates: true },
    async open(context) {
      checkCredentialNames(context, 'cluster()', options, names)
      const { runtime, namespace } = context
      const { outages, close: endReports } = driverOutages(context)
      const outage = outages('the connection to the cluster')
      const stores = openStores(runtime, { ...options, namespace }, (link) =>
        withOutageReports(link, outage),
      )
      return {
        ...stores,
        close() {
          endReports()
          return stores.close()
        },
      }
    },
  }
}

/** Watches calls while they are pending, because a call retries for seconds before it fails. */
function withOutageReports(link: Link, outage: Outage): Link {
  const onError = (error: unknown): void => {
    if (isHoldfastError(error) && isTransient(error)) outage.failed(error)
  }
  return {
    call<Result>(method: string, ...values: readonly unknown[]) {
      const reply = outage.watch(link.call<Result>(method, ...values))
      reply.then(outage.recovered, onError)
      return reply
    },
    follow: link.follow,
    close: link.close,
    get closed() {
      return link.closed
    },
  }
}

/** The stores of one namespace, for a process that does not use `holdfast()`. Connects when needed. */
export function clusterStores(
  runtime: Runtime,
  options: ClusterOptions & { readonly namespace: string },
): ClusterStores {
  requireRuntime(runtime)
  requireCluster(options)
  return openStores(runtime, options)
}

/** @throws {InvalidArgumentError | ConfigurationError} */
function requireCluster(options: ClusterOptions): void {
  requireObject('options of the cluster', options, ['members'])
  requireMembers(options.members, options)
  const { callTimeoutMs = 10_000, connectTimeoutMs = 1_000, answerTimeoutMs = 2_000 } = options
  requireInteger('callTimeoutMs', callTimeoutMs, 1, 60_000)
  requireInteger('connectTimeoutMs', connectTimeoutMs, 1, 60_000)
  requireInteger('answerTimeoutMs', answerTimeoutMs, 1, 60_000)
}

/** @param wrapLink Lets the driver and tests intercept calls. */
export function openStores(
  runtime: Runtime,
  options: ClusterOptions & { readonly namespace: string },
  wrapLink: (link: Link) => Link = (link) => link,
): ClusterStores {
  const { members, namespace, readFrom = 'leader' } = options
  const { callTimeoutMs = 10_000, connectTimeoutMs = 1_000, answerTimeoutMs = 2_000 } = options
  requireText('namespace', namespace, 100)
  const times = { callTimeoutMs, connectTimeoutMs, answerTimeoutMs }
  const link = clusterLink(clientRuntime(runtime, options), {
    members,
    clusterId: options.clusterId,
    namespace,
    readFrom,
    ...times,
  })
  return createStores(runtime, wrapLink(link))
}

function createStores(runtime: Runtime, link: Link): ClusterStores {
  const close = async (): Promise<void> => link.close()
  const records = remoteRecords(runtime, link, recordCapabilities)
  const takeRates: Take = (requests) => link.call('rates.take', requests)
  const take = takeWithConversion(takeRates, records)
  const apply = applyWithRecords(takeRates, records)
  return {
    leases: remoteLeases(runtime, link, leaseCapabilities),
    registry: remoteRegistry(runtime, link, registryCapabilities, registryPollMs),
    records,
    rates: rateStore({ capabilities: rateCapabilities, take, apply }, runtime.timers),
    close,
    [Symbol.asyncDispose]: close,
  }
}

/** Polling is only a fallback, because members also notify clients when a session expires. */
const registryPollMs = 10_000

const notes =
  'An acknowledged write is synced to disk on a majority of the members. The cluster clock stops while there is no leader: ' +
  'leases, sessions, due times and expiries are delayed by that time.'

const leaseCapabilities: LeaseCapabilities = {
  fencing: 'strict',
  line: 'leased',
  turnMs,
  ttlScope: 'lease',
  ttlMinMs: clusterLimits.leaseTtlMinMs,
  ttlStepMs: 1,
  capacityMax: clusterLimits.capacityMax,
  shared: true,
  forgets: 'never',
  notes,
}
const registryCapabilities: RegistryCapabilities = {
  ttlMinMs: clusterLimits.sessionTtlMinMs,
  noticeMs: 1_000,
  consistency: 'CP',
  notes,
}
const rateCapabilities: RateCapabilities = { forgets: 'nothing while a majority keeps its disks' }
const recordCapabilities: RecordCapabilities = {
  valueMaxBytes: clusterLimits.valueMaxBytes,
  due: true,
  dueStepMs: 1,
  sharesUserTransaction: false,
  forgets: 'never',
  notes,
}
