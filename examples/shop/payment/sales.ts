/** The queue of sales: the payment service fills it through its outbox, and the office empties it. */
import type { HoldfastNode } from 'holdfast'
import { type Queue, queue } from 'holdfast/messaging'
import type { Item } from '../shared/catalog.ts'
import type { Payment } from '../shared/contracts.ts'

export interface Sale extends Payment {
  readonly items: readonly Item[]
  /** When the payment was captured. */
  readonly atMs: number
}

/** The journal recognises a repeat by its order, so the queue need not remember ids. */
export const salesQueue = (node: HoldfastNode): Queue<Sale> => queue(node, 'sales', { retainMs: 0 })
