/**
 * gRPC server reflection, with which tools such as grpcurl call a service without its `.proto` file.
 */
import type { DescFile } from '@bufbuild/protobuf'
import type { ConnectPackages } from '../connect-packages.ts'

interface ReflectionRequest {
  readonly host: string
  readonly messageRequest: { readonly case: string | undefined; readonly value?: unknown }
}

export function reflection(
  { protobuf, wellKnown, connect }: ConnectPackages,
  served: readonly DescFile[],
): (requests: AsyncIterable<ReflectionRequest>) => AsyncIterable<object> {
  const files = [...served, wellKnown.file_google_protobuf_struct]
  const byName = new Map<unknown, DescFile>(files.map((file) => [file.proto.name, file]))
  const bySymbol = new Map<unknown, DescFile>()
  for (const type of protobuf.createRegistry(...files)) {
    bySymbol.set(type.typeName, type.file)
    const members =
      type.kind === 'service' ? type.methods : type.kind === 'message' ? type.fields : []
    for (const { name } of members) bySymbol.set(`${type.typeName}.${name}`, type.file)
  }
  const service = served.flatMap(({ services }) => services).map(({ typeName: name }) => ({ name }))

  function answer({ case: kind, value }: ReflectionRequest['messageRequest']): object {
    if (kind === 'listServices') return { case: 'listServicesResponse', value: { service } }
    const file = (kind === 'fileByFilename' ? byName : bySymbol).get(value)
    if (file === undefined) {
      return {
        case: 'errorResponse',
        value: { errorCode: connect.Code.NotFound, errorMessage: 'not found' },
      }
    }
    // No message has extensions.
    if (kind === 'allExtensionNumbersOfType') {
      return { case: 'allExtensionNumbersResponse', value: { baseTypeName: value } }
    }
    const fileDescriptorProto = [file, ...file.dependencies].map(({ proto }) =>
      protobuf.toBinary(wellKnown.FileDescriptorProtoSchema, proto),
    )
    return { case: 'fileDescriptorResponse', value: { fileDescriptorProto } }
  }

  return async function* (requests) {
    for await (const request of requests) {
      const messageResponse = answer(request.messageRequest)
      yield { validHost: request.host, originalRequest: request, messageResponse }
    }
  }
}
