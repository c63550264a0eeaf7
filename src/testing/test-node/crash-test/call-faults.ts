/**
 * Loses, delays or duplicates one request to a remote branch.
 */
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import type { BranchCallRef } from '../spans.ts'

const faults = ['was lost', 'lost its response', 'arrived late', 'arrived twice'] as const

export class CallFaults {
  readonly #isChosen: (point: string) => boolean
  readonly #late: (() => Promise<unknown>)[] = []
  /** The retries of a late `try` are late too, so that its `cancel` overtakes them all. */
  #lateTry: string | undefined

  /** @param isChosen records a point, and returns whether this trial injects its fault. */
  constructor(isChosen: (point: string) => boolean) {
    this.#isChosen = isChosen
  }

  async around(call: BranchCallRef, send: () => Promise<unknown>): Promise<unknown> {
    const name = `the \`${call.operation}\` request to ${call.address}`
    const key = call.gid + name
    const fault =
      key === this.#lateTry
        ? 'arrived late'
        : faults.find((one) => this.#isChosen(`when ${name} ${one}`))
    if (fault === undefined) return send()
    if (fault === 'arrived twice') {
      const first = send()
      const second = send()
      await Promise.allSettled([first, second])
      return second
    }
    if (fault === 'lost its response') await send()
    if (fault === 'arrived late') {
      this.#late.push(send)
      if (call.operation === 'try') this.#lateTry = key
    }
    throw new OutcomeUnknownError(`injected fault: ${name} ${fault}`)
  }

  /** Nobody receives their responses. @returns `undefined` if there are none. */
  deliverLate(): Promise<unknown> | undefined {
    if (this.#late.length === 0) return undefined
    return Promise.allSettled(this.#late.splice(0).map((send) => send()))
  }
}
