/**
 * The command line of 0.1. Its commands and flags all remain; these are the values that changed.
 */
import type { ServiceContext as CurrentContext } from '../../cli/service-process.ts'

/** @deprecated Use `DriverNames` of `holdfast/cli`. */
export type DriverNames = Pick<CurrentContext['drivers'], 'leases' | 'registry' | 'records'>

/** @deprecated Use `ServiceContext` of `holdfast/cli`. */
export interface ServiceContext extends Omit<CurrentContext, 'drivers' | 'allowOperator'> {
  readonly drivers: DriverNames
}

/** What `holdfast up` called the SQLite driver. */
export const formerDriver = 'embedded'

/** Built-in scenarios of 0.1, by the one that covers them now. */
export const renamedScenarios: ReadonlyMap<string, string> = new Map([
  ['registry', 'cluster'],
  ['work', 'sqlite'],
])

/** 0.1 exited with 2 for an unknown result and with 3 for wrong usage; 0.2 swapped them. A script chooses. */
export function exitCodeFor(
  code: number,
  environment: Readonly<Record<string, string | undefined>>,
): number {
  if (environment.HOLDFAST_EXIT_CODES !== '0.1') return code
  return code === 2 ? 3 : code === 3 ? 2 : code
}
