/**
 * etcd client over the JSON gateway: transactions, leases and watches, with no package and no code generation. It moves
 * to another server when one does not answer, and logs in again when its token is too old.
 */

import { type HoldfastError, InvalidArgumentError } from '../../errors.ts'
import { requireRuntime } from '../../ports/arguments.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { unreported } from '../shared/connection/outages.ts'
import {
  type Credentials,
  requireCredentials,
  requireServers,
  shownServer,
} from '../shared/credentials.ts'
import { answerWithinMs, failover } from './protocol/failover.ts'
import { gateway } from './protocol/gateway.ts'
import {
  type KeyRange,
  type Operation,
  type Transaction,
  type TransactionAnswer,
  type TransactionJson,
  transactionAnswerOf,
  transactionJson,
} from './protocol/transaction.ts'
import { type EtcdChanges, type WatchStart, watchChanges } from './protocol/watch.ts'

export interface EtcdClient {
  /**
   * Runs a transaction at most once. A read-only transaction is retried on another server if its response is lost.
   * @throws {OutcomeUnknownError} No response arrived; it may have taken effect.
   * @throws {UnavailableError} Nothing happened: etcd is unreachable or has no quorum.
   * @throws {LeaseLostError} Nothing happened: a `put` names an expired lease.
   */
  transact(transaction: Transaction): Promise<TransactionAnswer>
  /** One operation without conditions. */
  get(keys: KeyRange, options?: { readonly limit?: number }): Promise<TransactionAnswer>
  /** Grants a lease; keys that are attached to it are deleted when it expires. etcd may raise the TTL. */
  grant(ttlMs: number): Promise<{ readonly lease: bigint; readonly ttlMs: number }>
  /** Renews the lease. @returns `false` if it has expired. */
  keepAlive(lease: bigint, timeoutMs?: number): Promise<boolean>
  /** Ends the lease now, and deletes its keys. Safe to repeat. */
  revoke(lease: bigint): Promise<void>
  /**
   * Yields the changes from a revision on, across reconnects, until `signal` aborts.
   * @throws {UnavailableError} etcd is unreachable, or the revision was compacted: read, then watch from there.
   */
  watch(keys: KeyRange, from: WatchStart, signal: AbortSignal): AsyncGenerator<EtcdChanges, void>
  /** Ends what is under way with `OutcomeUnknownError`, and all watches. */
  close(): void
}

/**
 * Creates a low-level etcd client with transactions, leases and watches. It fails over between the servers.
 * @param servers URLs such as `http://127.0.0.1:2379`; `https:` uses TLS.
 */
export function etcdClient(
  runtime: Runtime,
  servers: readonly string[],
  credentials: Credentials = {},
): EtcdClient {
  requireRuntime(runtime)
  requireServers('etcd', servers)
  requireCredentials('etcd', credentials)
  return reportingClient(runtime, servers, credentials, unreported(''))
}

/** Every watch and heartbeat goes through the client, so its one outage stands for all of them. */
export function reportingClient(
  runtime: Runtime,
  servers: readonly string[],
  credentials: Credentials,
  outage: Outage,
): EtcdClient {
  const { timers, random } = runtime
  const first = Math.floor(random.fraction('etcd-server') * servers.length)
  const http = gateway(timers, credentials)
  const asking = failover(timers, first, http, requireUrls(servers, credentials), {
    ...credentials,
    outage,
  })
  const { ask, close } = asking

  const client: EtcdClient = {
    async transact(transaction) {
      const repeatable = onlyReads(transaction)
      const body = transactionJson(transaction)
      const json = await ask({ method: 'kv/txn', body, repeatable })
      return transactionAnswerOf(json as TransactionJson)
    },
    get: (keys, options) => client.transact({ compare: [], success: [{ get: keys, ...options }] }),
    async grant(ttlMs) {
      const body = { TTL: String(Math.ceil(ttlMs / 1_000)) }
      // A second lease does no harm: nobody keeps it alive.
      const json = await ask({ method: 'lease/grant', body, repeatable: true })
      const { ID, TTL } = json as { ID: string; TTL: string }
      return { lease: BigInt(ID), ttlMs: Number(TTL) * 1_000 }
    },
    async keepAlive(lease, timeoutMs = answerWithinMs) {
      const body = { ID: String(lease) }
      const json = await ask({ method: 'lease/keepalive', body, repeatable: true, timeoutMs })
      const { result } = json as { result?: { TTL?: string } }
      return Number(result?.TTL ?? 0) > 0
    },
    async revoke(lease) {
      const body = { ID: String(lease) }
      await ask({ method: 'lease/revoke', body, repeatable: true }).catch((error: unknown) => {
        if ((error as HoldfastError).code !== 'lease-lost') throw error
      })
    },
    watch: (keys, from, signal) => watchChanges(asking, { keys, from, signal }),
    close,
  }
  return client
}

/** @throws {InvalidArgumentError} */
export function requireUrls(servers: readonly string[], { tls }: Credentials = {}): readonly URL[] {
  const scheme = tls === undefined ? /^https?:/ : /^https:/
  const expected = tls === undefined ? 'http://host:port' : 'https://host:port, since tls is given'
  return servers.map((server) => {
    if (URL.canParse(server) && scheme.test(server)) return new URL(server)
    throw new InvalidArgumentError(
      `a server of etcd() is ${shownServer(server)}; expected ${expected}`,
    )
  })
}

const onlyReads = (operation: Operation): boolean => {
  if (!('success' in operation)) return 'get' in operation
  return [...operation.success, ...(operation.failure ?? [])].every(onlyReads)
}
