/** Conformance of LeaseStore: every case that a driver must pass. */
import { faultCases } from './faults.conformance.ts'
import { holdingCases } from './holding.conformance.ts'
import type { LeaseCase } from './lease-fixture.ts'
import { limitCases } from './limits.conformance.ts'
import { sharingCases } from './sharing.conformance.ts'
import { starvationCases } from './starvation.conformance.ts'
import { waitingCases } from './waiting.conformance.ts'

export const leaseStoreCases: readonly LeaseCase[] = [
  ...holdingCases,
  ...waitingCases,
  ...starvationCases,
  ...sharingCases,
  ...limitCases,
  ...faultCases,
]
