/**
 * What the mover knows about the schema of one database, and what each engine has to tell it.
 */

import type { Catalog, Tables } from '../../database/catalog.ts'
import type { Row } from '../../database/dialects.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { groupBy } from '../../sql/list.ts'

export interface ForeignKey {
  /** Both are quoted names. At least one of them is a sharded table. */
  readonly child: string
  readonly parent: string
  readonly columns: readonly string[]
  readonly parentColumns: readonly string[]
  /** As Postgres prints it. */
  readonly definition?: string
}

/** A sequence of Postgres that fills an integer column. */
export interface Sequence {
  readonly name: string
  readonly table: string
  readonly column: string
  readonly increment: bigint
  readonly max: bigint
  /** Whether the role may call `setval`. */
  readonly maySet: boolean
  /** Whether the role may call `nextval`. */
  readonly mayDraw: boolean
}

export interface EngineSchema {
  readonly foreignKeys: readonly ForeignKey[]
  readonly primaryKeys: ReadonlyMap<string, readonly string[]>
  /**
   * Collations, constraints, enums and policies, without their names. They must be the same in all shards. Of triggers
   * and defaults only the presence counts, because their text may name the shard.
   */
  readonly traits: readonly string[]
  /** Why rows cannot be moved safely, each with its remedy. */
  readonly obstacles: readonly string[]
  /** Whether triggers fire for the mover's writes. They can change rows that it wrote earlier. */
  readonly firesTriggers: boolean
  readonly sequences: readonly Sequence[]
  /** Whether the mover writes under `session_replication_role = replica` on Postgres. */
  readonly isReplica?: boolean
}

export interface Schema extends EngineSchema {
  readonly catalog: Catalog
  /** The sharded tables, each after those that it refers to as far as cycles allow. */
  readonly order: readonly string[]
  /** The length of the prefix of `order` that includes all tables that refer to themselves or to a later table. */
  readonly cyclic: number
}

export interface Engine {
  readSchema(shard: Shard, tables: Tables, catalog: Catalog): Promise<EngineSchema>
  /** The foreign keys that the guard's triggers can check. On SQLite a trigger that names the parent would keep it from being rebuilt. */
  readGuardedForeignKeys?(shard: Shard, tables: Tables): Steps<readonly ForeignKey[]>
  /** Runs the steps with all rows visible, and with one text form for each value. */
  reading<Result>(steps: Steps<Result>): Steps<Result>
  /**
   * The same for writes, with triggers, rules and foreign keys switched off as far as the engine allows.
   * @param work is told whether foreign keys are still enforced.
   * @param updated the tables in which it then updates rows. In the others it only inserts and deletes.
   */
  writing<Result>(
    shard: Shard,
    schema: Schema,
    work: (isEnforced: boolean) => Steps<Result>,
    updated?: readonly string[],
  ): Steps<Result>
}

/** @param triggers each with a time such as `AFTER INSERT`. Those of one time are numbered, so a missing one shows. */
export function triggerTraits(triggers: readonly Row[]): string[] {
  const traits = triggers.map(({ name, time }) => `${name} TRIGGER ${time}`)
  return groupBy(traits, (trait) => trait).flatMap((same) =>
    same.map((trait, at) => (at === 0 ? trait : `${trait} number ${at + 1}`)),
  )
}

/** A check of the shard key alone may differ between shards: it can state their range. */
export function isAboutKeyOnly(
  check: string,
  table: string,
  tables: Tables,
  catalog: Catalog,
): boolean {
  const words = new Set(check.toLowerCase().match(/\w+/g))
  const named = catalog.get(table)?.filter(({ name }) => words.has(name.toLowerCase())) ?? []
  return named.length > 0 && named.every(({ name }) => tables.get(table)?.includes(name))
}
