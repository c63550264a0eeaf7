/**
 * Bounds the work of the checker. Every loop whose length depends on the history charges its steps here. When the steps or the
 * time run out, work stops and all undecided verdicts are `unknown`. Without a timeout, the result is deterministic.
 */
export interface Budget {
  /**
   * Charges this many steps.
   * @throws a `BudgetExhausted` when the steps or the time have run out.
   */
  spend(steps: number): void
  /** The remaining steps. */
  readonly left: number
}

export interface BudgetExhausted {
  readonly spent: 'steps' | 'time'
}

export interface BudgetOptions {
  readonly stepsMax: number
  /** Needs `timeoutMs`. Any clock that does not go back. */
  readonly nowMs?: (() => number) | undefined
  readonly timeoutMs?: number | undefined
}

/** The steps between two reads of the clock, which take about a millisecond. */
const clockEvery = 16_384

export function createBudget({ stepsMax, nowMs, timeoutMs }: BudgetOptions): Budget {
  let left = stepsMax
  let untilClock = clockEvery
  const deadlineMs =
    nowMs === undefined || timeoutMs === undefined ? undefined : nowMs() + timeoutMs
  return {
    spend(steps) {
      left -= steps
      if (left < 0) throw { spent: 'steps' } satisfies BudgetExhausted
      untilClock -= steps
      if (untilClock > 0) return
      untilClock = clockEvery
      if (deadlineMs !== undefined && nowMs !== undefined && nowMs() > deadlineMs) {
        throw { spent: 'time' } satisfies BudgetExhausted
      }
    },
    get left() {
      return left
    },
  }
}

/** Returns the limit that ran out, or `undefined` if the error did not come from a budget. */
export function exhaustedLimit(error: unknown): BudgetExhausted['spent'] | undefined {
  if (typeof error !== 'object' || error === null || !('spent' in error)) return undefined
  return error.spent === 'steps' || error.spent === 'time' ? error.spent : undefined
}
