/**
 * Loads the application's Connect and Protobuf packages. Each `import()` is inside `try`, so that bundlers treat the
 * package as optional.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'

export interface ConnectPackages {
  readonly protobuf: typeof import('@bufbuild/protobuf')
  readonly wellKnown: typeof import('@bufbuild/protobuf/wkt')
  readonly connect: typeof import('@connectrpc/connect')
}

export async function loadConnectPackages(): Promise<ConnectPackages> {
  try {
    return {
      protobuf: await import('@bufbuild/protobuf'),
      wellKnown: await import('@bufbuild/protobuf/wkt'),
      connect: await import('@connectrpc/connect'),
    }
  } catch (cause) {
    throw new ConfigurationError(
      'gRPC and Connect endpoints need two packages: npm install @connectrpc/connect @bufbuild/protobuf (version 2 or later)',
      { cause },
    )
  }
}
