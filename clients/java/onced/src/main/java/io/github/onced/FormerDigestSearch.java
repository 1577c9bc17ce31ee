package io.github.onced;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.introspect.Annotated;
import com.fasterxml.jackson.databind.introspect.AnnotatedClass;
import com.fasterxml.jackson.databind.introspect.JacksonAnnotationIntrospector;
import com.fasterxml.jackson.databind.ser.BeanPropertyWriter;
import com.fasterxml.jackson.databind.ser.PropertyWriter;
import com.fasterxml.jackson.databind.ser.impl.SimpleBeanPropertyFilter;
import com.fasterxml.jackson.databind.ser.impl.SimpleFilterProvider;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;

/**
 * Searches the digests that a request had before its classes gained fields: those without some of the fields that have
 * their default. A record of 0.9.0 or before may also lack the supplement of {@link RequestInspector}. It calls the application's getters and constructors, so it is never used on the loop.
 */
final class FormerDigestSearch {
    private static final int MAX_DIGESTS = 1024;
    private static final int MIN_DIGESTS = 16;
    private static final long MAX_BYTES = 16 << 20;
    private static final ThreadLocal<FormerDigestSearch> CURRENT = new ThreadLocal<>();
    private static final ObjectMapper MAPPER = Digest.mapperBuilder()
            .annotationIntrospector(new FilterEveryClassIntrospector())
            .filterProvider(new SimpleFilterProvider().setDefaultFilter(new OmitFieldsFilter()))
            .build();

    /** A field is left out of all objects in which it has its default, or of none. */
    private record Field(Class<?> owner, String name) {}

    private final List<CallIdentity.FormerRequest> forms = new ArrayList<>(); // the request, then its former forms
    private final CallIdentity identity;
    private final String digestWithoutSupplement; // null if the request has no supplement
    private final List<String> addedFields; // null if any field may be new
    private final Set<Field> optional = new LinkedHashSet<>();
    private final Set<String> missing = new LinkedHashSet<>(); // from the form that was written last
    private Set<Field> leftOut; // null while the optional fields are collected
    private boolean versioned; // whether the record has a digestVersion
    private int digestsTried;
    private long bytesHashed;

    /** The digest is that of the request when the call began. */
    FormerDigestSearch(CallIdentity identity, String digest, Codec codec) {
        this.identity = identity;
        addedFields = identity.addedFields;
        digestWithoutSupplement = digestWithoutSupplement(digest, codec);
        // The codec may have written the request, or an asynchronous caller may have changed it since.
        if (!digestsOf(identity.request).contains(digest)) {
            return;
        }
        forms.add(new CallIdentity.FormerRequest(identity.request, List.of()));
        for (CallIdentity.FormerRequest form : identity.formerRequests) {
            if (addedFields == null || addedFields.containsAll(form.omittedParameters())) {
                forms.add(form);
                digestsOf(form.request());
            }
        }
    }

    private String digestWithoutSupplement(String digest, Codec codec) {
        try {
            Digest.RequestJson written = Digest.toRequestJson(identity.request, codec);
            byte[] json = Digest.canonicalBytes(written.tree());
            JsonNode supplement =
                    new RequestInspector(identity, Digest.MAPPER).findSupplement(identity.request, written);
            boolean unchanged = digest.equals(Digest.hashWithSupplement(json, supplement));
            return supplement != null && unchanged ? Digest.hashCanonicalBytes(json) : null;
        } catch (IllegalArgumentException | StackOverflowError changedSince) {
            return null;
        }
    }

    boolean hasNoCandidates() {
        return digestWithoutSupplement == null && (forms.isEmpty() || forms.size() == 1 && optional.isEmpty());
    }

    boolean lacksOnlySupplement(String digest) {
        return digest.equals(digestWithoutSupplement);
    }

    /**
     * Returns the names of the fields that the form with this digest lacks, if there is such a form.
     *
     * @param versioned whether the record has a digestVersion. Only another may lack the supplement
     */
    Optional<List<String>> findOmissionsMatchingDigest(String digest, boolean versioned) {
        if (!versioned && lacksOnlySupplement(digest)) {
            return Optional.of(List.of());
        }
        this.versioned = versioned;
        return anyOmissionMatches(digest) ? Optional.of(List.copyOf(missing)) : Optional.empty();
    }

    /** Tries the last fields first, since new ones are usually appended. Then it tries all choices, the small first. */
    private boolean anyOmissionMatches(String digest) {
        List<Field> fields = List.copyOf(optional);
        for (int first = fields.size(); first >= 0 && !isBudgetSpent(); first--) {
            if (matchesWithoutFields(digest, fields.subList(first, fields.size()))) {
                return true;
            }
        }
        for (int size = 1; size < fields.size() && !isBudgetSpent(); size++) {
            if (anyFieldCombinationMatches(digest, fields, size, new ArrayList<>())) {
                return true;
            }
        }
        return false;
    }

    /** Tries every way to add {@code more} of the fields to those that are chosen. */
    private boolean anyFieldCombinationMatches(String digest, List<Field> fields, int more, List<Field> chosen) {
        if (more == 0) {
            return matchesWithoutFields(digest, chosen);
        }
        for (int last = fields.size() - 1; last >= more - 1 && !isBudgetSpent(); last--) {
            if (anyFieldCombinationMatches(
                    digest,
                    fields.subList(0, last),
                    more - 1,
                    CallIdentity.listWithItemAppended(chosen, fields.get(last)))) {
                return true;
            }
        }
        return false;
    }

    private boolean isBudgetSpent() {
        int limit = MAX_DIGESTS + optional.size() + 1; // the last fields come twice
        return forms.isEmpty() || digestsTried >= limit || digestsTried >= MIN_DIGESTS && bytesHashed >= MAX_BYTES;
    }

    private boolean matchesWithoutFields(String digest, List<Field> without) {
        leftOut = new HashSet<>(without);
        digestsTried++;
        for (CallIdentity.FormerRequest form : forms) {
            missing.clear();
            if (digestsOf(form.request()).contains(digest)) {
                missing.addAll(form.omittedParameters());
                return true;
            }
        }
        return false;
    }

    /** Returns the digests under which the form may have been recorded. */
    private List<String> digestsOf(Object form) {
        CURRENT.set(this);
        try {
            JsonNode tree = MAPPER.valueToTree(form);
            byte[] json = Digest.canonicalBytes(tree);
            bytesHashed += json.length;
            JsonNode supplement =
                    new RequestInspector(identity, MAPPER).findSupplement(form, new Digest.RequestJson(tree, false));
            String digest = Digest.hashWithSupplement(json, supplement);
            return versioned || supplement == null ? List.of(digest) : List.of(digest, Digest.hashCanonicalBytes(json));
        } catch (IllegalArgumentException | StackOverflowError e) {
            return List.of();
        } finally {
            CURRENT.remove();
        }
    }

    private boolean collectOrOmitDefaultField(Object bean, BeanPropertyWriter property) throws Exception {
        Field field = new Field(property.getMember().getDeclaringClass(), property.getName());
        if (leftOut == null) {
            if (!optional.contains(field)
                    && mayBeNewlyAddedField(property)
                    && FieldDefaults.hasDefaultValue(bean, property)) {
                optional.add(field);
            }
            return false;
        }
        boolean absent = leftOut.contains(field) && FieldDefaults.hasDefaultValue(bean, property);
        if (absent) {
            missing.add(field.name());
        }
        return absent;
    }

    /** A field that Jackson renames is known by both its names. */
    private boolean mayBeNewlyAddedField(BeanPropertyWriter property) {
        String member = property.getMember().getName();
        return addedFields == null
                || addedFields.contains(property.getName())
                || addedFields.stream().anyMatch(name -> FieldDefaults.isBackingField(name, member));
    }

    private static final class FilterEveryClassIntrospector extends JacksonAnnotationIntrospector {
        private static final long serialVersionUID = 1L;

        @Override
        public Object findFilterId(Annotated annotated) {
            return annotated instanceof AnnotatedClass ? "onced" : null;
        }
    }

    /** The entry of a map is no BeanPropertyWriter, so it always stays. */
    private static final class OmitFieldsFilter extends SimpleBeanPropertyFilter {
        @Override
        public void serializeAsField(Object bean, JsonGenerator out, SerializerProvider all, PropertyWriter writer)
                throws Exception {
            if (!(writer instanceof BeanPropertyWriter property
                    && CURRENT.get().collectOrOmitDefaultField(bean, property))) {
                writer.serializeAsField(bean, out, all);
            }
        }
    }
}
