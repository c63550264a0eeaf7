/**
 * What parts of programs in the documentation take from around them.
 */
import type { HoldfastNode } from 'holdfast'
import type { Runtime } from 'holdfast/runtime'

interface Item {
  readonly number: bigint
}

declare global {
  const node: HoldfastNode
  const runtime: Runtime
  const secret: Uint8Array
  const bytes: Uint8Array
  const command: Uint8Array
  /** Of the reader: fits wherever a state machine or a configuration is asked for. */
  const machine: never
  const configuration: never
  /** A reader's own data. */
  const invoices: {
    update(id: number, change: object): Promise<void>
    after(position: bigint): Promise<readonly Item[]>
  }
  const ledger: { post(item: Item): Promise<void> }
}
