import { statementCases } from './cases.ts'
import { poolSuite } from './fixture.ts'

poolSuite('mysql', statementCases)
