import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { queue } from 'holdfast/messaging'

const [path, namespace] = process.argv.slice(2)
const node = holdfast({ namespace, otherwise: sqlite(path) })
process.stdout.write(JSON.stringify(await queue(node, 'ranked').stats()))
await node.stop()
