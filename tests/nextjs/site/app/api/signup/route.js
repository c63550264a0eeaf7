import { signup } from '../../../lib/holdfast.js'

export async function POST(request) {
  return Response.json(await signup.run(await request.text()))
}
