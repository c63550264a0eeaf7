import { node } from './holdfast.js'

if (process.env.NEXT_MANUAL_SIG_HANDLE) {
  process.once('SIGTERM', () => node.stop({ drainMs: 20_000 }).then(() => process.exit(0)))
}
await node.start()
