#include <cassert>
#include <stdexcept>
#include <string>
#include <vector>

namespace sample {

template <class A, class B> A twice(A a, B) {
    return a + a;
}

struct Log {
    std::vector<int> terms;
    bool operator<(const Log &other) const;
    int large(const std::string &name, int first);
};

bool Log::operator<(const Log &other) const { return terms < other.terms; } // gap: function Log::operator<

int Log::large(const std::string &name, // gap: function Log::large
               int first)
{
    auto shifted = [&](int term) {
        return term + first;
    };
    terms.push_back(name.size());
    return shifted(1) + twice(1L, 2);
}

int step(int term) {
    assert(term < 100);
    if (term < 0) {
        throw std::invalid_argument("negative"); // gap: assertion sample::step
    }
    if (term > 5) {
        term -= 1; // gap: branch sample::step
        term *= 2;
    }
    if (term) { // gap: condition sample::step
        term = twice(term, 0);
    }
    return term;
}

static int result = step(1);

} // namespace sample
