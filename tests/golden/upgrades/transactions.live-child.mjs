// A program for 0.4, which later builds run too. With `isStuck`, a transfer stops where its id says, until the gate opens.
import {
  record,
  serve,
  settings,
  untilOpen,
} from '../../features/jobs/disturbances/process-kit.mjs'
import {
  createNode,
  defineWithLocalSteps,
  openEast,
  openWest,
  sharedCommands,
} from '../../features/transactions/disturbances/service-kit.mjs'

async function checkpoint(phase, text) {
  const [id, stopsAt] = /(?:saga|tcc|2pc)-([a-z]+)/.exec(text)
  if (!settings.isStuck) return
  if (stopsAt === 'parked' && phase === 'decided') throw new Error('the service is down')
  if (stopsAt !== phase) return
  // A held PREPARE would time out.
  if (id === '2pc-undecided') process.kill(process.pid, 'SIGKILL')
  record({ type: 'held', id })
  await untilOpen('held')
}

const [east, west] = [openEast(checkpoint), await openWest()]
const node = createNode(east)
const options = { version: 1, ttlMs: settings.ttlMs, parkedRetryMs: settings.parkedRetryMs }
const defined = defineWithLocalSteps(node, { east, west }, options, checkpoint)

sharedCommands.shortenBackoff(true)
const commands = {
  ...sharedCommands,
  begin: (transfer) => defined[transfer.protocol].begin(transfer, { id: transfer.id }),
  run: (transfer) => defined[transfer.protocol].run(transfer, { id: transfer.id }),
  find: ({ protocol, id }) => defined[protocol].find(id),
}
await serve(commands, node)
