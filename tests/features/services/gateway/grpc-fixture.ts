/** Servers and clients of grpc-js whose messages are plain bytes, given as Latin-1 text. */
import { promisify } from 'node:util'
import * as grpc from '@grpc/grpc-js'
import { onTestFinished } from 'vitest'

const encode = (text: string) => Buffer.from(text, 'latin1')
const decode = (bytes: Buffer) => bytes.toString('latin1')

export const healthCheck = '/grpc.health.v1.Health/Check'
export const serving = '\b\x01'
export const notServing = '\b\x02'
/** A message with one short string. */
export const stringField = (number: number, text: string): string =>
  String.fromCharCode(number * 8 + 2, text.length) + text

export async function grpcServer(
  unary: Record<string, grpc.handleUnaryCall<Buffer, string>>,
): Promise<string> {
  const server = new grpc.Server()
  for (const [path, handler] of Object.entries(unary))
    server.register(path, handler, encode, (bytes) => bytes, 'unary')
  const echo: grpc.handleBidiStreamingCall<string, string> = (call) => call.pipe(call)
  server.register('/t.T/Echo', echo, encode, decode, 'bidi')
  onTestFinished(() => server.forceShutdown())
  const insecure = grpc.ServerCredentials.createInsecure()
  return `127.0.0.1:${await promisify(server.bindAsync).call(server, '127.0.0.1:0', insecure)}`
}

export interface GrpcClient {
  /** Resolves to the answer, or the name of the status. */
  call(
    path: string,
    message?: string,
    headers?: Record<string, string>,
    options?: grpc.CallOptions,
  ): Promise<string | undefined>
  stream(path: string): grpc.ClientDuplexStream<string, string>
}

export function grpcClient(url: string, options: grpc.ClientOptions = {}): GrpcClient {
  const client = new grpc.Client(new URL(url).host, grpc.credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
    ...options,
  })
  onTestFinished(() => client.close())
  return {
    call: (path, message = '', headers = {}, callOptions = {}) =>
      new Promise((resolve) => {
        const metadata = grpc.Metadata.fromHttp2Headers(headers)
        client.makeUnaryRequest(
          path,
          encode,
          decode,
          message,
          metadata,
          callOptions,
          (error, answer) => resolve(error ? grpc.status[error.code] : answer),
        )
      }),
    stream: (path) => client.makeBidiStreamRequest(path, encode, decode).on('error', () => {}),
  }
}
