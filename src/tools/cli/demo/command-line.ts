/**
 * The command line of `holdfast demo`: that of `holdfast up`, for the example shop.
 */
import { type Command, command } from '../command-line/command.ts'
import { flag } from '../command-line/option.ts'
import { upOptions } from '../up/command-line.ts'

export const demo: Command = command({
  name: 'demo',
  about: 'Starts the example shop and its console, with simulated customers and tracing.',
  notes:
    'It needs no server and no other package. The shop has no login, so keep it on this machine. Without --data, its data is deleted when it stops.',
  options: {
    idle: flag('start without simulated customers'),
    ...upOptions,
  },
  async run({ 'drain-ms': drainMaxMs, 'ready-ms': readyMaxMs, names = [], ...values }) {
    const { runDemo } = await import('./demo.ts')
    await runDemo({ ...values, drainMaxMs, readyMaxMs, names })
    return 0
  },
})
