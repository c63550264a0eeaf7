/**
 * The gRPC and Connect endpoints. The protocols come from `@connectrpc/connect`, which the user installs. This file is loaded
 * only if a route needs one of them.
 */
import type { DescFile, DescMethod, Message } from '@bufbuild/protobuf'
import type { ContextKey, HandlerContext } from '@connectrpc/connect'
import type { UniversalHandler } from '@connectrpc/connect/protocol'
import type { HttpExchange } from '../../../core/runtime/http/exchange.ts'
import { grpcStatusOf } from '../http/rpc-problem.ts'
import type { ConnectPackages } from './connect-packages.ts'
import { type ExposedProcedure, toEndpointProblem } from './exposed-procedure.ts'
import { gunzip, type InputLimits } from './gzip.ts'
import { jsonText } from './json-schema.ts'
import { type ProtoFile, type ProtoMethod, protoDescriptor } from './proto-file.ts'
import { plainValue } from './proto-messages.ts'
import type { EndpointProtocol } from './service-route.ts'

export interface MethodHandler {
  readonly path: string
  handle(
    exchange: HttpExchange,
    signal: AbortSignal,
    body?: AsyncIterable<Uint8Array>,
  ): Promise<void>
}

const protocolHeaders = [
  'content-type',
  'content-length',
  'content-encoding',
  'grpc-encoding',
  'grpc-timeout',
  'connect-content-encoding',
  'connect-protocol-version',
  'connect-timeout-ms',
]

/** Responses are not compressed. Without these headers, Connect would answer in the encoding of the request. */
const plainResponse = {
  'accept-encoding': 'identity',
  'grpc-accept-encoding': 'identity',
  'connect-accept-encoding': 'identity',
}

export interface ConnectContext extends ConnectPackages, InputLimits {
  readonly exchangeKey: ContextKey<HttpExchange | undefined>
}

export function connectContext(packages: ConnectPackages, limits: InputLimits): ConnectContext {
  const exchangeKey = packages.connect.createContextKey<HttpExchange | undefined>(undefined)
  return { ...packages, ...limits, exchangeKey }
}

/** @param json a `FileDescriptorProto`. */
export function describeFile({ protobuf, wellKnown }: ConnectPackages, json: string): DescFile {
  const proto = protobuf.fromJsonString(wellKnown.FileDescriptorProtoSchema, json)
  const registry = protobuf.createFileRegistry(proto, () => wellKnown.file_google_protobuf_struct)
  return registry.getFile(proto.name) as DescFile
}

export function connectMethods(
  context: ConnectContext,
  file: ProtoFile,
): readonly (MethodHandler & { readonly procedure: ExposedProcedure })[] {
  const [service] = describeFile(context, protoDescriptor(file, 'proto2')).services
  return file.methods.map((method, index) => {
    const { procedure } = method
    const described = service?.methods[index] as DescMethod
    const run = implementation(context, method, described)
    return { procedure, ...methodHandler(context, described, run, procedure.doors) }
  })
}

export function methodHandler(
  context: ConnectContext,
  method: DescMethod,
  run: unknown,
  protocols: readonly EndpointProtocol[],
): MethodHandler {
  const gzip = {
    name: 'gzip',
    compress: () => Promise.reject(new Error('responses are not compressed')),
    decompress: (bytes: Uint8Array) =>
      gunzip(bytes, context).catch((error: unknown) => fail(context.connect, error)),
  }
  const router = context.connect.createConnectRouter({
    grpc: protocols.includes('grpc'),
    connect: protocols.includes('connect'),
    grpcWeb: false,
    readMaxBytes: context.bytesMax,
    acceptCompression: [gzip],
  })
  // The kind of the method is known only now, which the compiler cannot follow.
  const handler = router.rpc(method, run as never).handlers[0] as UniversalHandler
  return {
    path: handler.requestPath,
    handle: (...request) => handleRequest(context, handler, ...request),
  }
}

function implementation(
  { protobuf: { fromJsonString, toJson }, connect, exchangeKey }: ConnectContext,
  { procedure, request, response }: ProtoMethod,
  { input, output }: DescMethod,
) {
  function call(message: Message, { values, signal, timeoutMs }: HandlerContext): Promise<unknown> {
    const read = (): unknown => plainValue(request, toJson(input, message))
    const exchange = values.get(exchangeKey) as HttpExchange
    return procedure.call(exchange, read, { signal, timeoutMs: timeoutMs() })
  }
  function encodeOutput(value: unknown): Message {
    const text = jsonText(response.isWrapper ? { value } : value)
    return fromJsonString(output, text, { ignoreUnknownFields: true })
  }
  if (!procedure.isStream) {
    return (message: Message, context: HandlerContext) =>
      call(message, context)
        .then(encodeOutput)
        .catch((error: unknown) => fail(connect, error, context))
  }
  return async function* (message: Message, context: HandlerContext) {
    try {
      const items = (await call(message, context)) as AsyncIterable<unknown>
      for await (const item of items) yield encodeOutput(item)
    } catch (error) {
      fail(connect, error, context)
    }
  }
}

function fail(
  { Code, ConnectError }: ConnectContext['connect'],
  error: unknown,
  context?: HandlerContext,
): never {
  const { body } = toEndpointProblem(error)
  const { detail, code, outcome } = body
  const isLate = context?.signal.reason?.code === Code.DeadlineExceeded
  const metadata = { 'holdfast-code': code, 'holdfast-outcome': outcome }
  const statusCode = isLate ? Code.DeadlineExceeded : grpcStatusOf(body).number
  throw new ConnectError(detail.toWellFormed(), statusCode, metadata)
}

async function handleRequest(
  { connect, exchangeKey }: ConnectContext,
  handler: UniversalHandler,
  exchange: HttpExchange,
  signal: AbortSignal,
  requestBody = exchange.body(),
): Promise<void> {
  const header = new Headers(plainResponse)
  for (const name of protocolHeaders) {
    const value = exchange.header(name)
    if (value !== undefined) header.set(name, value)
  }
  const response = await handler({
    httpVersion: exchange.version,
    method: exchange.method,
    url: `http://gateway${handler.requestPath}`,
    header,
    body: requestBody,
    signal,
    contextValues: connect.createContextValues().set(exchangeKey, exchange),
  })
  if (header.has('grpc-encoding')) response.header?.set('grpc-accept-encoding', 'identity,gzip')
  const { status, body = [] } = response
  await exchange.respondStream(status, toHeaderObject(response.header), body, () =>
    toHeaderObject(response.trailer),
  )
}

function toHeaderObject(headers: Headers | undefined): Record<string, string> {
  const fields: Record<string, string> = {}
  headers?.forEach((value, name) => {
    fields[name] = value
  })
  return fields
}
