// A member for the tests to kill. It runs the built package, as a user's would.
import { writeSync } from 'node:fs'
import { clusterMember } from '../../../dist/api/drivers/cluster.js'
import { nodeRuntime } from '../../../dist/api/runtime/nodejs.js'

const [id, folder, peers] = process.argv.slice(2)
const all = JSON.parse(peers)
const member = await clusterMember(nodeRuntime({ process: id }), {
  id,
  listen: all[id],
  peers: all,
  folder,
  electionMs: 500,
})
writeSync(1, `serving ${member.address}\n`)
setInterval(() => {
  const { role, term } = member.status()
  writeSync(1, `${role} ${term}\n`)
}, 50)
