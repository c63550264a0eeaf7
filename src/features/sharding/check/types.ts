/**
 * What `check()` reports. The console's page imports it, so it imports nothing.
 */

/** Something in the schema that behaves differently once the rows are in several databases. */
export interface SchemaFinding {
  /** The same in all databases and table shards, such as `unsharded-table:orders.on_orders:audit`. List it in `accept` to silence it. */
  readonly id: string
  /** The rule that found it. Later releases can add kinds. */
  readonly kind:
    | 'unsharded-table'
    | 'unsharded-code'
    | 'cross-key'
    | 'broadcast-write'
    | 'dynamic-sql'
    | 'unreadable-code'
    | 'notification'
    | 'trigger-on-move'
    | 'foreign-key'
    | 'unique-index'
    | 'primary-key'
    | 'generated-id'
    | 'sequence'
    | 'sequence-privilege'
    | 'missing-guard'
  /** An error refuses a resharding. A warning is right only if your application keeps a rule that the schema does not state. */
  readonly severity: 'error' | 'warning'
  /** The table that has the object, as your queries name it. */
  readonly table: string
  /** What would go wrong. */
  readonly problem: string
  /** What to change. */
  readonly remedy: string
}
