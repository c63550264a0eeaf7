/**
 * The resource managers of one definition: its databases, and the ids of their branches. An id is
 * `hf-<definition>-<time>-<random>-<epoch>-<step>`, and its label is the start of the transaction's id.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireHandler, shownValue } from '../../../core/options/arguments.ts'
import { type OptionNames, optionNames } from '../../../core/options/option-names.ts'
import type {
  BranchDatabase,
  BranchId,
  BranchNotes,
  BranchStore,
  LastResource,
} from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { requireNoPooler } from '../../../core/primitives/remote-branch/pooler.ts'
import { sha256Hex } from '../../../core/runtime/sha256.ts'
import { isShardView } from '../../../core/sql/join/shard-access.ts'
import { callMsDefault } from '../coordinator/round.ts'
import type { CommitState } from '../coordinator/state.ts'
import type { Answer, StepContext } from '../steps/step.ts'
import type { TransactionOptions } from '../steps/transaction-options.ts'

export interface AtomicStep<Input, Results, Result, Tx> {
  /** `postgres(pool)` of pg, `mysql(pool)` or `mariadb(pool)`. The last step of a two-phase commit may have `sqlite(connection)`. */
  readonly database: BranchDatabase<Tx>
  /**
   * Runs at most once, in the open transaction `tx`: do not commit it, and do not keep it. On SQLite it is synchronous.
   * The result has at most 16_384 characters when encoded.
   */
  readonly run: (
    input: Input,
    context: StepContext<Results> & { readonly tx: Tx },
  ) => Answer<Result>
}

export type Step = AtomicStep<unknown, unknown, unknown, unknown>

export const stepNames: OptionNames = optionNames<Step>({ database: true, run: true })

export interface Resource<Store> extends Step {
  readonly store: Store
}

export class Resources {
  readonly node: HoldfastNode
  readonly name: string
  readonly preparing: Resource<BranchStore<unknown>>[] = []
  last: Resource<LastResource<unknown>> | undefined
  /** Of `preparing`, after `check`. Each recovery scan reads them again. */
  databaseIds: (string | undefined)[] = []
  readonly #prefix: string
  readonly #callMs: number

  constructor(
    node: HoldfastNode,
    name: string,
    { version, timeoutMs }: TransactionOptions<unknown>,
  ) {
    this.node = node
    this.name = name
    this.#prefix = branchPrefix(node.namespace, name, version)
    this.#callMs = Math.min(86_400_000, Math.max(callMsDefault, timeoutMs ?? 0))
  }

  /** As `CommitProtocol.add`. */
  add(
    subject: string,
    { database, run }: Step,
    { allowsLast }: { readonly allowsLast: boolean },
  ): number {
    const invalidStep = (why: string) => new InvalidArgumentError(`${subject} ${why}`)
    requireHandler(`run of ${subject}`, run)
    if (typeof database?.branches !== 'function') {
      throw invalidStep(
        `has the database ${shownValue(database)}; expected postgres(pool), mysql(pool), mariadb(pool) or sqlite(connection)`,
      )
    }
    if (isShardView(database))
      throw invalidStep('has the pool of shards, which cannot prepare; expected one database')
    if (this.last !== undefined) {
      throw invalidStep(
        'comes after a database without prepared transactions; expected one such at most, as the last step',
      )
    }
    // Two branches in one database can wait for each other's locks and connections.
    if (this.preparing.some((existing) => existing.database === database)) {
      throw invalidStep('has the database of an earlier step; expected one step for each database')
    }
    this.node.closePoolsAtStop?.({ database })
    const store = database.branches(this.node.runtime)
    if (store.prepares) this.preparing.push({ database, run, store })
    else if (!allowsLast)
      throw invalidStep(
        'has a database without prepared transactions; expected Postgres, MySQL or MariaDB',
      )
    else if (run.constructor.name === 'AsyncFunction')
      throw invalidStep('is async; expected synchronous work on SQLite')
    else this.last = { database, run, store }
    return this.#callMs
  }

  stores(): readonly (BranchStore<unknown> | LastResource<unknown>)[] {
    return [...this.preparing, ...(this.last ? [this.last] : [])].map(({ store }) => store)
  }

  async check(): Promise<void> {
    await this.node.nameClaims?.claim('atomic commit', this.name)
    await Promise.all(this.stores().map((store) => store.check()))
    if (this.databaseIds.length === this.preparing.length) return
    const subject = `the transaction "${this.name}"`
    await Promise.all(this.preparing.map(({ store }) => requireNoPooler(subject, store)))
    this.databaseIds = await Promise.all(this.preparing.map(({ store }) => databaseIdOf(store)))
  }

  /** Returns the key of the records about the whole transaction. */
  keyOf(xid: string | undefined): string {
    return `${this.#prefix}${xid}`
  }

  branchOf(state: CommitState, index: number, id: string): BranchId {
    return { key: this.keyOf(state.xid) + branchSuffix(state, index), label: labelOf(id) }
  }
}

/** A short digest, because each record stores it. */
export async function databaseIdOf(store: BranchNotes): Promise<string | undefined> {
  const id = await store.identify?.()
  return id && sha256Hex(id).slice(0, 12)
}

export const branchPrefix = (namespace: string, name: string, version: number): string =>
  `hf-${sha256Hex(`${namespace}/${name}@${version}`).slice(0, 16)}-`

/** Part of the stored name of a prepared branch. */
export const branchSuffix = ({ format }: CommitState, index: number): string =>
  format === 1 ? `-${index}` : `-0${index}`

export const labelOf = (id: string): string => /^[\w.-]{0,64}/.exec(id)?.[0] ?? ''

/** Works for the branches of any definition. `undefined`: no coordinator of Holdfast has prepared it. */
export function parseBranch({ key }: BranchId): { xid: string; startedAtMs: number } | undefined {
  const xid = /^hf-[0-9a-f]{16}-([0-9a-z]+-.+)-\d+$/.exec(key)?.[1]
  return xid === undefined ? undefined : { xid, startedAtMs: Number.parseInt(xid, 36) }
}
