import { allCases } from './cases.ts'
import { poolSuite } from './fixture.ts'

poolSuite('mariadb', allCases)
