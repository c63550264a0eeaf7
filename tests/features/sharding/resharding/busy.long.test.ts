/** Keys that are written throughout their move, on all engines. */
import { onEachEngine } from '../fixture.ts'
import { busyCases, moreBusyCases } from './busy-cases.ts'

onEachEngine((fixture) => {
  busyCases(fixture)
  moreBusyCases(fixture)
})
