/**
 * Finds the workflow runs, sagas and commits that wait for an operator.
 */
import type { Observer } from '../../../core/observability/observer.ts'
import { findTransactions } from '../../../features/transactions/find-transactions/find-transactions.ts'
import type { TestProcess } from '../test-process.ts'

/** How many parked items are listed per workflow, and for all transactions together. */
const shownMax = 5

export class ParkedWork {
  /** The ids of the sagas and commits that were ever parked. */
  readonly #transactionIds = new Set<string>()
  readonly observer: Partial<Observer> = {
    event: (name, { id } = {}) => {
      if (name === 'sagaParked' || name === 'commitParked') this.#transactionIds.add(String(id))
    },
  }

  /** @returns a sentence for each that is parked now. */
  async describe({ node, workflows }: TestProcess): Promise<readonly string[]> {
    const lines: string[] = []
    for (const [name, workflow] of workflows) {
      let count = 0
      for await (const { id } of workflow.list({ status: 'parked' })) {
        const parked = (await workflow.find(id))?.parked
        if (parked === undefined) continue
        lines.push(
          `run "${id}" of workflow "${name}" is parked with the cause \`${parked.cause}\`: ${parked.reason}`,
        )
        if (++count === shownMax) break
      }
    }
    const transactions: string[] = []
    for (const id of this.#transactionIds) {
      for (const { name, status, reason } of await findTransactions(node, id))
        if (status === 'parked') transactions.push(`"${id}" of "${name}" is parked: ${reason}`)
    }
    return [...lines, ...transactions.slice(0, shownMax).map((line) => `transaction ${line}`)]
  }
}
