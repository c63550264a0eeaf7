import { bankSuite } from './bank.ts'
import { wholeCommitSweep } from './commit-sweep.ts'
import { connections } from './connections.ts'
import { moves } from './moves.ts'
import { recovery } from './recovery.ts'
import { transactions } from './transactions.ts'

bankSuite('postgres', wholeCommitSweep)
bankSuite('mysql', wholeCommitSweep)
bankSuite('mariadb', transactions, connections, recovery, wholeCommitSweep, moves)
