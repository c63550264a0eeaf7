/** Types of `brokers.mjs`, which is JavaScript because child processes load it too. */

import type * as kit from '../../../../src/api/testing/engines.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { Transaction } from '../../../../src/core/ports/transaction.ts'

export type Kind = 'queue' | 'topic'

export interface Broker {
  /** What it carries, and whether that keeps order by key. */
  readonly carries: Readonly<Partial<Record<Kind, 'ordered' | 'unordered'>>>
  /** Of consumers: short, but within the engine's limits. */
  readonly ttlMs: number
  /** Absent: it has no server. */
  start?(engines: typeof kit): Promise<kit.EngineServer>
  /** A SQLite file serves the ports that the driver does not offer. */
  connect(url: string): Promise<{ readonly driver: Driver<never>; end?(): unknown }>
  /** The error for an unknown user. Absent: the server of the tests asks for no credentials. */
  readonly refusesLogin?: RegExp
}

/** All that a process needs to take part in a test. It is JSON. */
export interface Address {
  readonly broker: string
  readonly url: string
  readonly folder: string
  readonly namespace: string
  /** The user's tables lie in the broker, if that is a database. Default: in a SQLite file. */
  readonly hasTablesInBroker?: boolean
}

export interface Connected {
  readonly node: HoldfastNode
  /** One connection to the user's tables. */
  readonly tx: Transaction
  ask(text: string): Promise<readonly Record<string, unknown>[]>
  close(): Promise<void>
}

export const brokers: Readonly<Partial<Record<kit.EngineName | 'sqlite', Broker>>>
export function connect(address: Address): Promise<Connected>
