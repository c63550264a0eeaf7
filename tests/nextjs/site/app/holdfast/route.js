import { dashboard } from 'holdfast/console'
import { node } from '../../lib/holdfast.js'

const handler = dashboard(node, { allow: () => 'view' })
export const GET = (request) => handler(request)
export const POST = GET
