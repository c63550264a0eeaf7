import { largeStatementSuite } from './large-statements.ts'

largeStatementSuite('postgres', [{ rows: 200_000, tenants: 10 }])
