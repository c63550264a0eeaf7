/**
 * Conformance of RecordStore: every case that a driver must pass.
 */
import { additionCases } from './additions.conformance.ts'
import { dueCases } from './due.conformance.ts'
import { entryCases } from './entries.conformance.ts'
import { faultCases } from './faults.conformance.ts'
import { limitCases } from './limits.conformance.ts'
import type { RecordCase } from './record-fixture.ts'
import { writeCases } from './writes.conformance.ts'

export const recordStoreCases: readonly RecordCase[] = [
  ...writeCases,
  ...dueCases,
  ...additionCases,
  ...entryCases,
  ...limitCases,
  ...faultCases,
]
