/**
 * Single-primary replication with automatic failover, built on the streaming replication of Postgres.
 *
 * With `confirmedBy` of 1 or more, a failover loses nothing that a completed transaction has written or read. A former primary
 * becomes a standby again only with the option `rejoin`.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Database } from '../../../core/ports/transaction.ts'
import { requireServer } from '../../../core/sql/sql-server/reserved-connection.ts'
import { createPostgresMember } from './postgres/member.ts'
import { createPostgresRejoin } from './postgres/rewind.ts'
import { createReplicatedDatabase, type Replication } from './replicated-database.ts'
import type { RejoinRequest, ReplicatedServer } from './server.ts'

export interface ReplicationOptions<Tx> {
  /** A primary and its standbys, 2 to 9, each `postgres(pool)` of a superuser. One connection of each pool is reserved. */
  readonly servers: Readonly<Record<string, Database<Tx>>>
  /**
   * The number of standbys that must have a commit before it is acknowledged. 0 is asynchronous, and `all` fully
   * synchronous.
   */
  readonly confirmedBy: number | 'all'
  /** The failover timeout: how long the primary may be unresponsive before it is replaced. 100 to 3_600_000. */
  readonly ttlMs: number
  /**
   * The `host:port` at which the other servers reach each server.
   * @defaultValue the address on which the server accepted this process's connection
   */
  readonly addresses?: Readonly<Record<string, string>>
  /**
   * Makes a former primary a standby again, which discards its commits that the new primary lacks. `pg_rewind` does so
   * through the server itself. Where systemd or a container runs Postgres, give a function that stops the server, runs
   * `pg_rewind -R` and starts it.
   * @defaultValue none: the server stays read-only until you rewind it
   */
  readonly rejoin?: 'pg_rewind' | ((request: RejoinRequest) => unknown)
}

const replicationNames = optionNames<ReplicationOptions<unknown>>({
  servers: true,
  confirmedBy: true,
  ttlMs: true,
  addresses: true,
  rejoin: true,
})

/**
 * Adds automatic failover to a Postgres primary and its streaming standbys, and routes transactions to the primary.
 *
 * With `confirmedBy` of 1 or more, a failover loses nothing that a completed transaction has written or read. With `rejoin`,
 * a former primary becomes a standby again.
 *
 * @example
 * const at = (host: string) => postgres(`postgres://postgres@${host}/shop`)
 * const orderDb = replication(node, 'order-db', { servers: { a: at('db-a'), b: at('db-b'), c: at('db-c') }, confirmedBy: 1, ttlMs: 10_000 })
 * await orderDb.transaction((tx) => tx.query('INSERT INTO orders VALUES (1) ON CONFLICT DO NOTHING'))
 */
export function replication<Tx>(
  node: HoldfastNode,
  name: string,
  options: ReplicationOptions<Tx>,
): Replication<Tx> {
  requireNode(node)
  requireText('name of the replication', name, 80)
  const of = `of the replication "${name}"`
  requireObject(`options ${of}`, options, ['servers', 'confirmedBy', 'ttlMs'])
  checkOptionNames(node, `the replication "${name}"`, options, replicationNames)
  const { servers, ttlMs, addresses = {}, rejoin } = options
  requireObject(`servers ${of}`, servers)
  const names = Object.keys(servers).sort()
  requireInteger(`number of servers ${of}`, names.length, 2, 9)
  for (const [server, database] of Object.entries(servers)) {
    requirePattern(
      `name of a server ${of}`,
      server,
      /^[a-z0-9_-]{1,30}$/,
      '1 to 30 of a-z, 0-9, _ and -',
    )
    requireServer(`server "${server}" ${of}`, database, ['postgres'])
  }
  const confirmedBy = options.confirmedBy === 'all' ? names.length - 1 : options.confirmedBy
  requireInteger(`confirmedBy ${of}`, confirmedBy, 0, names.length - 1)
  requireInteger(`ttlMs ${of}`, ttlMs, 100, 3_600_000)
  requireOptions(`addresses ${of}`, addresses)
  const addressOf = new Map(Object.entries(addresses))
  for (const [server, address] of addressOf) {
    requireOneOf(`server in addresses ${of}`, server, names)
    requirePattern(`address of "${server}" ${of}`, address, /^[\w.:-]{1,253}:\d{1,5}$/, 'host:port')
  }
  const custom = typeof rejoin === 'function' ? rejoin : undefined
  if (rejoin !== undefined && !custom) requireOneOf(`rejoin ${of}`, rejoin as string, ['pg_rewind'])
  return node.part('replication', name, options, () => {
    const shared = { names, confirmedBy, ttlMs }
    const members = new Map<string, ReplicatedServer<Tx>>()
    for (const [server, database] of Object.entries(servers)) {
      const settings = { ...shared, name: server, address: addressOf.get(server) }
      members.set(server, createPostgresMember(node.runtime, database, settings))
    }
    const server = (serverName: string) => members.get(serverName) as ReplicatedServer<Tx>
    return createReplicatedDatabase(node, {
      ...shared,
      name,
      server,
      rejoin: rejoin && createPostgresRejoin(node.runtime, servers, custom),
    })
  })
}

function requirePattern(subject: string, value: string, pattern: RegExp, expected: string): void {
  if (typeof value === 'string' && pattern.test(value)) return
  throw new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected ${expected}`)
}
