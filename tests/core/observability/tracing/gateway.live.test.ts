/** The gateway is a span between the browser and what it calls. */
import { expect, it } from 'vitest'
import { traceRecorder } from '../../../../src/api/observability.ts'
import { procedure, serve, service } from '../../../../src/api/services.ts'
import {
  backend,
  dead,
  echo,
  front,
  sendRequest,
  until,
} from '../../../features/services/gateway/fixture.ts'
import { browserSpan, outline, traceId, traceparent, tracestate } from './fixture.ts'

const headers = { traceparent, tracestate, 'content-type': 'application/json' }
const passedOn = async (url: string, sent: Record<string, string>) =>
  JSON.parse((await sendRequest(url, '', { headers: sent })).body).headers

it('TR-1: an endpoint gets the context of the gateway; a malformed one is replaced', async () => {
  const traces = traceRecorder()
  const { url, list } = await front([await backend(echo)], {}, {}, [traces])
  const passed = await passedOn(`${url}/a?password=b`, headers)
  await until(() => traces.read(traceId)?.spans[0]?.isOpen === false)
  const [own] = traces.read(traceId)?.spans ?? []
  expect(passed).toMatchObject({ traceparent: `00-${traceId}-${own?.id}-01`, tracestate })
  const attributes = { 'url.path': '/a', 'http.route': '/*', 'http.response.status_code': 200 }
  expect(own).toMatchObject({ name: 'POST /*', kind: 'server', parentId: browserSpan, attributes })

  const anew = await passedOn(url, { traceparent: `${traceparent}-more`, tracestate })
  expect(anew.traceparent).toMatch(new RegExp(`^00-(?!${traceId})\\w{32}-\\w{16}-01$`))
  expect(anew.tracestate).toBeUndefined()

  list([dead])
  await sendRequest(url, '', { headers })
  await until(() => outline(traces)[1] === 'POST /*!')
})

it('TR-1: without a tracer the context passes unchanged', async () => {
  const { url } = await front([await backend(echo)])
  expect(await passedOn(url, headers)).toMatchObject(headers)
})

it('TR-2: a door calls its service within the trace', async () => {
  const traces = traceRecorder()
  const stock = service('stock', { procedures: { left: procedure() } })
  const { url } = await front(
    [],
    {},
    (node) => {
      serve(node, stock, { left: () => 3 })
      return { routes: [{ service: stock, procedures: ['left'] }] }
    },
    [traces],
  )
  await until(
    async () =>
      (await sendRequest(`${url}/stock/v1/left`, '', { headers: { ...headers, traceparent: '' } }))
        .status === 200,
  )
  await sendRequest(`${url}/stock/v1/left`, '', { headers })
  await until(() => traces.read(traceId)?.spans[0]?.isOpen === false)
  expect(outline(traces)).toEqual(['POST /stock/v1/left', '.stock/left', '..stock/left'])
})
