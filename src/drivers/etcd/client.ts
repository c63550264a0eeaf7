/**
 * etcd client over the JSON gateway or gRPC: transactions, leases and watches, with no package and no code generation. It moves
 * to another server when one does not answer, and logs in again when its token is too old.
 */

import { unescape as decoded } from 'node:querystring'
import { type HoldfastError, InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireRuntime } from '../../core/options/arguments.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import {
  type Credentials,
  formatServer,
  requireCredentials,
  requireServers,
} from '../shared/credentials.ts'
import { NoSpaceError } from './protocol/errors.ts'
import { Failover, responseTimeoutMs } from './protocol/failover.ts'
import { gateway } from './protocol/gateway.ts'
import { failureAtQuota, isReadOnly } from './protocol/quota.ts'
import {
  getJson,
  type KeyRange,
  parseTransactionResult,
  readReply,
  type Transaction,
  type TransactionAnswer,
  transactionJson,
} from './protocol/transaction.ts'
import { type EtcdChanges, type WatchStart, watchChanges } from './protocol/watch.ts'

export interface EtcdClient {
  /**
   * Runs a transaction at most once. A read-only transaction is retried on another server if its response is lost.
   * @throws {OutcomeUnknownError} No response arrived; it may have taken effect.
   * @throws {UnavailableError} Nothing happened: etcd is unreachable or has no quorum.
   * @throws {LimitExceededError} Nothing happened: the database has reached its quota.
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
  /** Stops all watches, and fails requests in flight with `OutcomeUnknownError`. */
  close(): void
}

/**
 * Creates a low-level etcd client with transactions, leases and watches. It fails over between the servers.
 * @param servers URLs such as `http://127.0.0.1:2379`; `https:` uses TLS. A login is in `credentials` or in a URL.
 */
export function etcdClient(
  runtime: Runtime,
  servers: readonly string[],
  credentials: Credentials = {},
): EtcdClient {
  requireRuntime(runtime)
  requireServers('etcd', servers)
  requireCredentials('etcd', credentials)
  return createReportingClient(runtime, servers, credentials, unreported)
}

/** Every watch and lease renewal goes through the client, so it reports their failures. */
export function createReportingClient(
  runtime: Runtime,
  servers: readonly string[],
  credentials: Credentials,
  outages: Outages,
): EtcdClient {
  const { timers, random } = runtime
  const first = Math.floor(random.fraction('etcd-server') * servers.length)
  const http = gateway(timers, credentials)
  const urls = requireUrls(servers, credentials)
  const cluster = new Failover(timers, first, http, urls, {
    ...(credentials.user === undefined ? loginFromUrls(urls) : credentials),
    outage: outages('the connection to etcd'),
  })
  const renewing = outages('the renewal of leases in etcd')
  const watching = outages('a watch in etcd')
  let lastRevision = 0n

  function toResult(json: object): TransactionAnswer {
    const result = readReply(parseTransactionResult, json)
    if (result.revision > lastRevision) lastRevision = result.revision
    return result
  }

  const client: EtcdClient = {
    async transact(transaction) {
      const repeatable = isReadOnly(transaction)
      const body = transactionJson(transaction)
      const before = lastRevision
      try {
        return toResult(await cluster.request({ method: 'kv/txn', body, repeatable }))
      } catch (error) {
        if (!(error instanceof NoSpaceError)) throw error
        throw await failureAtQuota(error, transaction, before, client.get)
      }
    },
    // Not a transaction: at its quota, etcd 3.4 refuses even those that only read.
    async get(keys, options) {
      const body = getJson({ get: keys, ...options })
      const json = await cluster.request({ method: 'kv/range', body, repeatable: true })
      return toResult({ ...json, succeeded: true, responses: [{ response_range: json }] })
    },
    async grant(ttlMs) {
      const body = { TTL: String(Math.ceil(ttlMs / 1_000)) }
      // A duplicate lease is harmless, because it is never renewed.
      return readReply(
        parseGrant,
        await cluster.request({ method: 'lease/grant', body, repeatable: true }),
      )
    },
    async keepAlive(lease, timeoutMs = responseTimeoutMs) {
      const body = { ID: String(lease) }
      const renewal = cluster.request({
        method: 'lease/keepalive',
        body,
        repeatable: true,
        timeoutMs,
      })
      const { TTL = 0 } = (await renewing.track(renewal)) as { TTL?: string }
      return Number(TTL) > 0
    },
    async revoke(lease) {
      const body = { ID: String(lease) }
      await cluster
        .request({ method: 'lease/revoke', body, repeatable: true })
        .catch((error: unknown) => {
          if ((error as HoldfastError).code !== 'lease-lost') throw error
        })
    },
    watch: (keys, from, signal) => watchChanges(cluster, { keys, from, signal, outage: watching }),
    close: () => cluster.close(),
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
      `a server of etcd() is ${formatServer(server)}; expected ${expected}`,
    )
  })
}

/** The URLs keep their login, which a proxy with basic authentication may need. */
function loginFromUrls(urls: readonly URL[]): Credentials {
  const url = urls.find(({ username }) => username !== '')
  return url ? { user: decoded(url.username), password: decoded(url.password) } : {}
}

const parseGrant = ({ ID, TTL }: { readonly ID: string; readonly TTL: string }) => ({
  lease: BigInt(ID),
  ttlMs: Number(BigInt(TTL)) * 1_000,
})
