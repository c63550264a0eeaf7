/** Stores that a release wrote on a server, with work in flight, open whole in today's build. */
import { openDumps } from './servers.ts'

openDumps('ci')
