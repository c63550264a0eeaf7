import { bankSuite } from './bank.ts'
import { commitSweep } from './commit-sweep.ts'
import { connections } from './connections.ts'
import { moves } from './moves.ts'
import { recovery } from './recovery.ts'
import { transactions } from './transactions.ts'

bankSuite('mysql', transactions, connections, recovery, commitSweep, moves)
