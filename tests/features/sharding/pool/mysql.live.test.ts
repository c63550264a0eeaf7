import { quickCases } from './cases.ts'
import { poolSuite } from './fixture.ts'

poolSuite('mysql', quickCases)
