/** The dumps for which `dumps.live.test.ts` has no time. */
import { openDumps } from './servers.ts'

openDumps('rest')
