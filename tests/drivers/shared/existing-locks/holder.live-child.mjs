/** Holds a shared lock until it is killed, or its parent is gone. */

import { lock } from '../../../../dist/api/coordination.js'
import { holdfast } from '../../../../dist/index.js'

const { driver, url, existing, options, key } = JSON.parse(process.argv[2])
const { [driver]: createDriver } = await import(`../../../../dist/api/drivers/${driver}.js`)
const node = holdfast({ namespace: 'other', leases: createDriver(url, { existing }) })
await lock(node, 'order', options).acquire(key)
process.stdout.write('done\n')
process.stdin.resume().on('end', () => process.exit())
