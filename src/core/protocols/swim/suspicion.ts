/**
 * Lifeguard's dynamic suspicion timeout: it begins long, and shrinks as other members fail to reach the suspect too.
 * The factors are the defaults of HashiCorp's memberlist for a local network.
 */
export class Suspicion {
  readonly sinceMs: number
  readonly minMs: number
  endMs: number
  /** When to ask the suspect itself, in case its refutation has missed this member. `Infinity` after that. */
  recheckAtMs: number
  private readonly expected: number
  private readonly accusers: string[] = []

  constructor(nowMs: number, everyMs: number, groupSize: number) {
    this.sinceMs = nowMs
    this.minMs = 4 * Math.max(1, Math.log10(groupSize)) * everyMs
    this.recheckAtMs = nowMs + this.minMs / 2
    // Neither the suspect nor the first accuser can confirm.
    this.expected = Math.min(2, groupSize - 2)
    this.endMs = nowMs + this.timeoutMs(0)
  }

  /** @returns whether this accuser counts, and so is news for the others. */
  confirm(accuser: string): boolean {
    const { accusers } = this
    if (accuser === '' || accusers.includes(accuser) || accusers.length > this.expected)
      return false
    this.endMs = this.sinceMs + this.timeoutMs(accusers.length)
    accusers.push(accuser)
    return true
  }

  private timeoutMs(confirmations: number): number {
    if (confirmations >= this.expected) return this.minMs
    return this.minMs * (6 - (5 * Math.log(confirmations + 1)) / Math.log(this.expected + 1))
  }
}
