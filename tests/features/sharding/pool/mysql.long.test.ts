import { slowCases } from './cases.ts'
import { poolSuite } from './fixture.ts'

poolSuite('mysql', slowCases)
