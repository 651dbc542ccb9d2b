// THIS CODE IS AUTOMATICALLY GENERATED.  DO NOT EDIT.
final class Generated {
    int encode() {
        return 1;
    }
}
