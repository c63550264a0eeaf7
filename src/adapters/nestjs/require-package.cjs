/**
 * CommonJS, because a literal `require` is the one synchronous, optional import that bundlers follow. A bundled
 * application must get the NestJS that is in its bundle.
 */
exports.requirePackage = (name) => {
  try {
    if (name === '@nestjs/common') return { loaded: require('@nestjs/common') }
    if (name === '@nestjs/core') return { loaded: require('@nestjs/core') }
    return { loaded: require('rxjs') }
  } catch (cause) {
    return { cause }
  }
}
