// GENERATED CODE -- DO NOT EDIT!
exports.encode = function () {
  return 1;
};
