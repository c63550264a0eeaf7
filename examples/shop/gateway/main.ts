/**
 * One instance of the gateway as a process, with HTTP as its door.
 */
import { createHash } from 'node:crypto'
import { serviceProcess } from 'holdfast/cli'
import { traced } from 'holdfast/hono'
import { onThisMachine } from '../shared/process-environment.ts'
import { httpServer, shopApp } from './http.ts'
import { routes } from './routes.ts'
import { openGateway } from './start.ts'
import { addVisits } from './visits.ts'

const hash = (text: string): string => createHash('sha256').update(text).digest('hex')

await serviceProcess(async (context) => {
  const here = await onThisMachine(context)
  const { node, api } = await openGateway({ ...here, hash })
  await node.start()
  const app = shopApp()
  if (here.tracers?.length) app.use(traced(node))
  const server = await httpServer(addVisits(routes(api, app), node))
  context.onStop(server.close)
  return { httpAddress: server.address }
})
