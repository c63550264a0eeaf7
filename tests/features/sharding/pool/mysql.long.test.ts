import { schemaCases } from './cases.ts'
import { poolSuite } from './fixture.ts'

poolSuite('mysql', schemaCases)
